package joblock

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/text"
)

// maxNamedHolders keeps the error short if many readers hold the lock.
const maxNamedHolders = 3

// TakenError says that the lock of a job is not free, and who has it.
type TakenError struct {
	// Kind is ErrTryFailed or ErrTimedOut, and What says the same in words.
	Kind error
	What string
	// Holders is empty if they are not known, or if earlier requests wait.
	Holders []*gulmv1.Holder
	// Processes describes those of the holders' sessions that are known.
	Processes map[uint64]string
	// Failed has the sessions of the holders whose node has failed.
	Failed map[uint64]bool
	// Unsure: the lock servers have not said whether there are any.
	Unsure bool
}

// ErrHolderFailed is client.ErrHolderFailed.
var ErrHolderFailed = errors.New("a failed node has the lock")

func (e *TakenError) Unwrap() error { return e.Kind }

// Is tells a lock that another job has from one that may block all of them.
func (e *TakenError) Is(target error) bool {
	return target == ErrHolderFailed && len(e.Failed) > 0 || target == gulmerr.ErrUnavailable && e.Unsure
}

// describe sets Processes and Failed. members is nil if they are not known.
func (e *TakenError) describe(members *gulmv1.NodesReply, leasesOnly bool) {
	e.Processes, e.Failed = processes(members), map[uint64]bool{}
	for _, h := range e.Holders {
		if h.GetRetained() && !leasesOnly {
			e.Failed[h.GetSession()] = true
		}
		if _, lives := e.Processes[h.GetSession()]; !lives && members != nil && !h.GetRetained() { // only its minimum hold is left
			e.Processes[h.GetSession()] = "finished"
		}
	}
	// In a leases-only cluster, the locks of a failed node look like any others until their lease ends.
	for _, node := range members.GetNodes() {
		for _, s := range node.GetSessions() {
			if node.GetState() == gulmv1.NodeState_NODE_STATE_EXPIRED {
				e.Failed[s.GetSession()] = true
			}
		}
	}
}

func (e *TakenError) Error() string {
	var names []string
	for _, h := range e.Holders {
		name := "held by node " + h.GetNode()
		if e.Failed[h.GetSession()] {
			name = "retained for failed node " + h.GetNode()
		} else if h.GetRetained() {
			name = "retained for node " + h.GetNode()
		} else if process := e.Processes[h.GetSession()]; process != "" {
			name += " (" + process + ")"
		}
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	if len(names) > maxNamedHolders {
		names = append(names[:maxNamedHolders], "and others")
	}
	if len(names) == 0 {
		return e.What
	}
	return e.What + ": " + strings.Join(names, ", ")
}

// processes describes the processes of some nodes by session, each in one line.
func processes(reply *gulmv1.NodesReply) map[uint64]string {
	processes := map[uint64]string{}
	for _, node := range reply.GetNodes() {
		for _, s := range node.GetSessions() {
			words := s.GetProcess()
			if p := s.GetProgram(); p != nil {
				words = fmt.Sprintf("%s[%d] of %s", words, p.GetPid(), p.GetUser())
			}
			if s.GetStopped() {
				words += ", stopped"
			} else if s.GetKeepers().GetCount() > 0 || s.GetKeepers().GetHoldUntilMs() != 0 {
				words += ", finished"
			}
			if left := s.GetKeepers().GetProcesses(); len(left) > 0 {
				words += fmt.Sprintf("; kept by %s[%d]", left[0].GetName(), left[0].GetPid())
			}
			processes[s.GetSession()] = text.EscapeLine(words)
		}
	}
	return processes
}

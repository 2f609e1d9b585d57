package status

import (
	"fmt"
	"maps"
	"slices"
	"time"
	"unicode/utf8"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
)

const (
	// maxIdleHolders bounds the status.
	maxIdleHolders = 64
	// leftoverLimit is for how long processes may outlast their command unremarked, as the last one of a pipeline does.
	leftoverLimit = 10 * time.Second
)

// idleHolder is a program that has a lock, although it is stopped or has finished.
type idleHolder struct {
	*gulmv1.Session
	// left is for how long other processes have kept its locks. It is 0 below leftoverLimit.
	left time.Duration
}

// idleHolders describes such programs if others want their locks. Those of a failed node wait for its fence instead.
func (m *Model) idleHolders(t *master.Term, nodes []*gulmv1.Node) (out []*gulmv1.Wait) {
	idle := map[lock.Session]idleHolder{}
	for _, n := range nodes {
		for _, s := range n.GetSessions() {
			h := idleHolder{s, leftFor(t, s)}
			if (h.GetStopped() || h.left > 0) && n.GetState() == gulmv1.NodeState_NODE_STATE_LOGGED_IN {
				idle[lock.Session(s.GetSession())] = h
			}
		}
	}
	if len(idle) == 0 {
		return nil
	}
	m.cfg.Machine.View(func(s *state.State) {
		awaited := s.Locks().Awaited(func(session lock.Session) bool { return idle[session].Session != nil })
		for _, session := range slices.Sorted(maps.Keys(idle)) {
			held, isAwaited := awaited[session]
			if !isAwaited && idle[session].left > 0 && t.Expiry.CausedSkip(uint64(session)) {
				held.Lockspace, held.Name, _ = s.Locks().FirstHeld(session)
				held.Token = s.Locks().FirstToken(session, 1)
			}
			if held.Lockspace != 0 && len(out) < maxIdleHolders {
				x, _ := s.Members().Session(uint64(session))
				out = append(out, idle[session].describe(&x, s.Locks().Space(held.Lockspace).Name, held, isAwaited))
			}
		}
	})
	return out
}

// leftFor returns idleHolder.left.
func leftFor(t *master.Term, s *gulmv1.Session) time.Duration {
	if s.GetKeepers().GetCount() == 0 {
		return 0
	}
	keepers := t.Expiry.LastReport(s.GetProgram().GetDaemon()).Keepers[s.GetSession()]
	if age := time.Since(keepers.Since); keepers.Count > 0 && age >= leftoverLimit {
		return age
	}
	return 0
}

// describe returns the record of a holder. Unless a request waits for its lock, a run was skipped.
func (h idleHolder) describe(x *member.Session, lockspace string, held lock.Holding, isAwaited bool) *gulmv1.Wait {
	job, _ := names.SplitJob(string(held.Name))
	f := diagnosis.Fact{
		Kind: diagnosis.KindHolderLeftover, Cause: diagnosis.RunWaits, Node: x.Node, Lockspace: lockspace, Age: h.left,
		Process: ProcessOf(x), Lock: job, Keepers: h.GetKeepers(),
	}
	if !isAwaited {
		f.Cause = diagnosis.RunSkipped
	} else if h.GetStopped() {
		f.Kind, f.Cause, f.Age = diagnosis.KindHolderStopped, "", 0
	}
	if WhyNoJob(x) == "" && utf8.ValidString(job) {
		f.Token = held.Token
	}
	return f.Wait()
}

// ProcessOf names the process of a session, for display.
func ProcessOf(x *member.Session) string {
	if x.Program.PID == 0 {
		return Printable(x.Process)
	}
	return fmt.Sprintf("%s[%d]", Printable(x.Process), x.Program.PID)
}

// WhyNoJob says why a node daemon cannot release the locks of a session by ending its processes. It returns "" if it can.
func WhyNoJob(x *member.Session) string {
	switch {
	case x.Job == member.JobWaitUnknown:
		return "is no job"
	case x.Program.Daemon == 0:
		return "has logged in without a node daemon"
	case x.Program.OnEnd != member.ReleaseLocks:
		return "would not release its locks if it were killed"
	}
	return ""
}

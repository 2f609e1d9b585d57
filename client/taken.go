package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"

	"lock_gulmd/proto/escape"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

const (
	// explainTimeout bounds the questions about a lock that is not free. They only improve the error.
	explainTimeout = 2 * time.Second
	// maxNamedHolders keeps the error short if many readers hold the lock.
	maxNamedHolders = 3
)

// takenError says that the lock of a job is not free, and who has it.
type takenError struct {
	// kind is ErrTryFailed or ErrTimedOut, and what says the same in words.
	kind error
	what string
	// holders is empty if they are not known, or if earlier requests wait.
	holders []*gulmv1.Holder
	// processes describes those of the holders' sessions that are known.
	processes map[uint64]string
}

func (e *takenError) Unwrap() error { return e.kind }

func (e *takenError) Error() string {
	var names []string
	for _, h := range e.holders {
		name := "held by node " + h.GetNode()
		if h.GetRetained() {
			name = "retained for failed node " + h.GetNode()
		} else if process := e.processes[h.GetSession()]; process != "" {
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
		return e.what
	}
	return e.what + ": " + strings.Join(names, ", ")
}

// tryLock is TryLock for a job. If the lock is not free the error is a *takenError, or wraps ErrDeadlock if waiting cannot help.
// With shown, the error will be read, which is worth one more call for the names of the processes.
func tryLock(ctx context.Context, space *Lockspace, name string, mode Mode, shown bool) (*Lock, error) {
	l, err := space.TryLock(ctx, name, mode)
	if !errors.Is(err, ErrTryFailed) {
		return l, err
	}
	ctx, cancel := context.WithTimeout(ctx, explainTimeout)
	defer cancel()
	query := &gulmv1.Request{Op: gulmv1.Op_OP_QUERY, Name: []byte(name), Mode: gulmv1.Mode(mode)}
	reply, _ := space.ask(ctx, query, gulmv1.Outcome_OUTCOME_GRANTED, nil) // it is an error that there are holders
	if space.node.isEnclosedBy(ctx, reply.GetHolders()) {
		err = gulmerr.New(ErrDeadlock, "this process belongs to the job that holds it")
	} else {
		taken := &takenError{kind: ErrTryFailed, what: "not free", holders: reply.GetHolders()}
		if shown && len(taken.holders) > 0 {
			taken.processes = space.processes(ctx)
		}
		err = taken
	}
	return nil, fmt.Errorf("lock %q in lockspace %q: %w", name, space.name, err)
}

// processes describes the processes of the lockspace's nodes by session, each in one line. It is empty if no master answers.
func (ls *Lockspace) processes(ctx context.Context) map[uint64]string {
	var reply *gulmv1.NodesReply
	_ = ls.node.askMaster(ctx, "list processes", func(ctx context.Context, conn *grpc.ClientConn) (err error) {
		reply, err = gulmv1.NewCoreServiceClient(conn).Nodes(ctx, &gulmv1.NodesRequest{Lockspace: []byte(ls.name)})
		return err
	})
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
			processes[s.GetSession()] = escape.Line(words)
		}
	}
	return processes
}

// isEnclosedBy reports whether the node daemon knows that one of the holders is a job to which this process belongs.
func (n *Node) isEnclosedBy(ctx context.Context, holders []*gulmv1.Holder) bool {
	if !n.cfg.local || !slices.ContainsFunc(holders, func(h *gulmv1.Holder) bool { return h.GetNode() == n.cfg.Node }) {
		return false
	}
	var reply *gulmv1.EnclosingReply
	_, err := n.servers.WithMaster(ctx, "list enclosing jobs", func(ctx context.Context, conn *grpc.ClientConn) (err error) {
		reply, err = gulmv1.NewLocalServiceClient(conn).Enclosing(ctx, &gulmv1.EnclosingRequest{LoginId: n.loginID})
		return err
	})
	return err == nil && slices.ContainsFunc(holders, func(h *gulmv1.Holder) bool { return slices.Contains(reply.GetSessions(), h.GetSession()) })
}

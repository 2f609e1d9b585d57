package rpc

import (
	"context"
	"fmt"
	"strings"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/names"
	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
)

// A node daemon reports the end of a job with its next heartbeat, so EndHold looks again for holdPatience.
const (
	holdPatience = 2 * time.Second
	holdPeriod   = 100 * time.Millisecond
)

// hold is the minimum hold of a finished job.
type hold struct {
	node string
	// end has the commands that end it. The second is needed only if the first finds no session.
	end []state.Command
}

func isHold(e *retained.Entry) bool { return e != nil && e.Until == retained.Hold }

// lockRequest is a request that names a lock.
type lockRequest interface {
	GetLockspace() []byte
	GetName() []byte
}

func heldLock(req lockRequest) string {
	return fmt.Sprintf("lock %.255q in lockspace %.64q", req.GetName(), req.GetLockspace())
}

// EndHold ends the minimum holds on a lock at an operator's request.
func (e *Edge) EndHold(ctx context.Context, req *gulmv1.EndHoldRequest) (*gulmv1.EndHoldReply, error) {
	if _, err := operator(ctx, req.GetOperator()); err != nil {
		return nil, err
	}
	t, err := e.term()
	if err != nil {
		return nil, err
	}
	holds, kept := e.findHolds(t, req)
	for began := time.Now(); len(kept) > 0 && time.Since(began) < holdPatience && ctx.Err() == nil; {
		time.Sleep(holdPeriod)
		holds, kept = e.findHolds(t, req)
	}
	switch {
	case len(holds) > 0:
	case len(kept) > 0:
		return nil, confirmed(ctx, t, gulmerr.New(gulmerr.ErrInUse, "%s is not released: %s", heldLock(req), strings.Join(kept, "; ")))
	default:
		return nil, confirmed(ctx, t, gulmerr.New(gulmerr.ErrNotPending, "%s is not held", heldLock(req)))
	}

	reply := &gulmv1.EndHoldReply{Kept: kept}
	for _, h := range holds {
		if err := endHold(ctx, t, h); err != nil {
			return nil, err
		}
		reply.Nodes = append(reply.Nodes, h.node)
	}
	return reply, nil
}

// endHold ends a hold, wherever it is by now: a node daemon can hand its session's hold to the servers at any time.
func endHold(ctx context.Context, t *master.Term, h hold) error {
	for _, command := range h.end {
		result, err := t.Do(ctx, command)
		if err != nil {
			return err
		}
		if result.Reason != reason.NoSession {
			return master.Refused(result.Reason, "minimum hold of node %s", h.node)
		}
	}
	return nil
}

// findHolds returns the minimum holds on a lock and its slots, and why each other holder keeps it.
func (e *Edge) findHolds(t *master.Term, req *gulmv1.EndHoldRequest) (holds []hold, kept []string) {
	e.cfg.Machine.View(func(s *state.State) {
		add := func(session lock.Session, entry *retained.Entry) {
			if h, why := holdOf(t, s, uint64(session), entry); why == "" {
				holds = append(holds, h)
			} else if len(kept) < lock.MaxConflicts {
				kept = append(kept, why)
			}
		}
		for sp := range s.Locks().Spaces(0) {
			if sp.Name == string(req.GetLockspace()) {
				for _, name := range names.Slots(string(req.GetName()), names.MaxSlots) {
					s.Locks().Holders(sp.Number, []byte(name), add)
				}
			}
		}
	})
	return holds, kept
}

// holdOf returns the minimum hold of a holder, or why it has none that can be ended. A node daemon's report cannot be
// outdated: a job that has finished never runs again in that session.
func holdOf(t *master.Term, s *state.State, session uint64, entry *retained.Entry) (h hold, why string) {
	onServers := state.EndHolds{Term: s.Term(), Session: session}
	switch x, _ := s.Members().Session(session); {
	case isHold(entry):
		return hold{entry.Node, []state.Command{onServers}}, ""
	case entry != nil:
		return h, "node " + entry.Node + " has failed or left it behind, so it is retained"
	case t.Expiry.LastReport(x.Program.Daemon).Keepers[session].HoldUntilMs == 0:
		return h, fmt.Sprintf("%s on node %s is running, or its node has not reported its end", x.Process, x.Node)
	case x.Program.OnEnd == member.KeepLocks:
		return h, fmt.Sprintf("%s on node %s may leave its locks to a successor", x.Process, x.Node)
	default:
		return hold{x.Node, []state.Command{state.Logout{Session: session}, onServers}}, ""
	}
}

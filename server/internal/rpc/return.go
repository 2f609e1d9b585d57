package rpc

import (
	"context"
	"errors"

	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// errMayReturn rejects a call of a session whose node is expired, but may return. Clients retry it like any call during an outage.
var errMayReturn = gulmerr.New(gulmerr.ErrUnavailable, "this node was silent for too long, and the lock servers have not readmitted it yet")

// What a node is told of a request that its expiry has denied. It reads that only if it has returned, so NODE_EXPIRED would make it
// stop all I/O for nothing. The library asks again.
const (
	deniedAtExpiry       = "UNAVAILABLE"
	deniedAtExpiryDetail = "the request was withdrawn while this node was cut off from the lock servers; ask again"
)

// isRevocable reports whether a node is expired, but may return: now, or when the open doubt is over.
func isRevocable(s *state.State, node string) bool {
	n, _ := s.Members().Node(node)
	return n.Fence.Revocable
}

// returnNode ends the revocable expiry of the caller's node. A program cannot do that: it is its node daemon that has to
// send heartbeats. The caller checks the session afterwards, whatever the outcome.
func (e *Edge) returnNode(ctx context.Context, t *master.Term, number uint64, loginID []byte) error {
	var x member.Session
	var err error
	may := false
	e.cfg.Machine.View(func(s *state.State) {
		x, err = e.session(ctx, s, number, loginID)
		may = errors.Is(err, errMayReturn) && s.MayReturn(x.Node)
	})
	if !may || x.Program.Daemon != 0 {
		return nil
	}
	if err := checkName(ctx, x.Node); err != nil {
		return err
	}
	return t.Expiry.Return(ctx, &x)
}

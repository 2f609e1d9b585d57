package rpc

import (
	"context"
	"errors"

	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/member"
	"lock_gulmd/server/state"
)

// errMayReturn rejects a call of a session whose node is expired, but may return. Clients retry it like any call during an outage.
var errMayReturn = gulmerr.New(gulmerr.ErrUnavailable, "this node was silent for too long, and has not attached again yet")

// returnNode ends the revocable expiry of the caller's node. A program cannot do that: it is its node daemon that has to
// send heartbeats. The caller checks the session afterwards, whatever the outcome.
func (e *Edge) returnNode(ctx context.Context, number uint64, loginID []byte) error {
	var x member.Session
	var err error
	e.cfg.Machine.View(func(s *state.State) { x, err = e.session(ctx, s, number, loginID) })
	if !errors.Is(err, errMayReturn) || x.Program.Daemon != 0 {
		return nil
	}
	if err := checkName(ctx, x.Node); err != nil {
		return err
	}
	return e.cfg.Master.Return(ctx, &x)
}

package lines

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"

	"golang.org/x/sys/unix"

	"lock_gulmd/client"
	"lock_gulmd/client/joblock"
	"lock_gulmd/cmd/internal/line"
	"lock_gulmd/cmd/internal/noded/programs"
	"lock_gulmd/cmd/internal/proc"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
)

var errEarlierSession = gulmerr.New(gulmerr.ErrNoSession, "the lock has ended with an earlier session of the node")

// validity returns nil if no other node can have a granted lock at this moment. It asks no server.
func (s *Server) validity(r *programs.Record, g programs.Grant) error {
	if r.Daemon != s.node.Session() {
		return errEarlierSession
	}
	if err := s.node.Valid(); err != nil { // first: a silence is recorded before this is nil again
		return err
	}
	if g.Lease != 0 && client.Internal().Machine(s.node).LongestSilence(g.Proven) >= timing.LeaseEnd(g.Lease, s.node.Expiry()) {
		return joblock.ErrLeaseExpired
	}
	return nil
}

// granted returns the record of a lock by the ID of its grant, nil for none.
func (s *Server) granted(id string) *programs.Record {
	login, _ := hex.DecodeString(id) // no record has what is left of another text
	if r := s.programs.Find(login); r != nil && r.LoginID == id && s.programs.GrantOf(r).Token != 0 {
		return r
	}
	return nil
}

// mayRead reports whether the caller may learn the state of a lock: its user or root may, on its socket or on the one for all lockspaces.
func (c *connection) mayRead(r *programs.Record) bool {
	own, holder := c.caller.User(), r.Caller().User()
	return (own.UID == holder.UID || own.UID == 0) && (own.Lockspace == holder.Lockspace || own.Lockspace == "")
}

func (c *connection) check(id string) string {
	r := c.granted(id)
	if r != nil && !c.mayRead(r) {
		return line.Answer(line.Invalid, "only root and the user who has taken the lock can check it")
	}
	if r == nil || !c.programs.IsAtWork(r) {
		return line.Answer(line.Invalid, "the lock has been released, or the process that has taken it has exited")
	}
	if err := c.validity(r, c.programs.GrantOf(r)); err != nil {
		return line.Answer(line.Invalid, err.Error())
	}
	return line.Valid
}

// end serves release and cancel. id is that of a grant, or the caller's own for a request. A repetition succeeds, since its first answer
// may have been lost.
func (c *connection) end(ctx context.Context, word, id, reason string) error {
	_, done := c.takeTurn(ctx, requestKey{c.caller.Process, id})
	defer done()
	r := cmp.Or(c.granted(id), c.programs.Requested(c.caller, id))
	switch {
	case r == nil:
		return nil
	case r.Caller().Process != c.caller.Process:
		return errors.New("only the process that has taken a lock can release it")
	case c.programs.IsWaiting(r):
		c.programs.Withdraw(r, &gulmv1.Run{Result: gulmv1.RunResult_RUN_RESULT_SKIPPED, Reason: errCancelled.Error()})
		return nil
	}
	g := c.programs.GrantOf(r)
	invalid := c.validity(r, g)
	if word == line.Cancel {
		invalid, reason = nil, cmp.Or(reason, errCancelled.Error())
	} else if invalid != nil && (reason == "" || reason == line.NoResult) {
		reason = invalid.Error()
	}
	if err := cmp.Or(c.programs.Release(ctx, r, word == line.Cancel, reason), invalid); err != nil {
		return fmt.Errorf("release %s: %w", c.programs.LockOf(r), err)
	}
	return nil
}

// await serves the parent of a command, and the process of a unit that is about to exit. status is a wait status in decimal, or "".
func (c *connection) await(ctx context.Context, id, status string) string {
	if r := c.granted(id); r != nil && c.mayRead(r) {
		isOwn := r.Caller().Process == c.caller.Process
		if n, err := strconv.ParseUint(status, 10, 16); err == nil && (isOwn || !c.programs.IsAtWork(r)) {
			c.programs.NoteExit(r, proc.NewExit(unix.WaitStatus(n)))
		}
		if isOwn {
			return line.Released
		}
		if advice := c.programs.AwaitRelease(ctx, r); advice != "" {
			return line.Answer(line.Kept, advice)
		}
	}
	return line.Released
}

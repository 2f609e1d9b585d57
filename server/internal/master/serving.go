package master

import (
	"context"

	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/master/arrival"
	"lock_gulmd/server/internal/master/expiry"
	"lock_gulmd/server/internal/master/fencing"
	"lock_gulmd/server/internal/master/logloss"
	"lock_gulmd/server/internal/state"
)

// Term is a term whose takeover is done. A handler takes it once, so that all its checks and commands belong to one term.
// The term can end at any time. Its parts then answer with what they knew last, and it commits nothing once the next term has begun.
type Term struct {
	*term
	Arrivals *arrival.Arrivals
	Doubt    *logloss.Doubt
	Expiry   *expiry.Expiry
	Fencing  *fencing.Fencing
}

// Current returns the term that this server serves, nil if it is not the master.
func (m *Master) Current() *Term {
	t := m.serving.Load()
	if t == nil {
		return nil
	}
	return &Term{term: t, Arrivals: t.arrivals, Doubt: t.doubt, Expiry: t.expiry, Fencing: t.fencing}
}

// Serves reports whether the term still lasts. A later one can have the same number.
func (t *term) Serves() bool { return t.m.serving.Load() == t }

// Do commits one command of a node or an operator and returns its result. A refusal by the state is in
// the result. Errors: ErrNotMaster (not applied), ErrUnavailable (unknown whether
// applied), ErrLimit (too many commands in flight), ctx's error (not applied). Once the
// command is in the log, Do waits for its result or the end of the term, even if ctx has ended.
func (t *Term) Do(ctx context.Context, c state.Command) (state.Result, error) {
	if !t.Serves() {
		return state.Result{}, gulmerr.NotMaster("", "")
	}
	select {
	case t.m.calls <- struct{}{}:
		defer func() { <-t.m.calls }()
	case <-ctx.Done():
		return state.Result{}, ctx.Err()
	}
	return t.term.Do(ctx, c)
}

// Submit hands requests of a session of node to the next log entries, in turns with
// other nodes and sessions; their replies come through the Hub. It waits while too many
// requests are queued. Errors: ErrNotMaster, ErrLevel, ctx's error.
func (t *term) Submit(ctx context.Context, node string, g state.Group) error {
	if !t.Serves() {
		return gulmerr.NotMaster("", "")
	}
	t.Beats.EnterQueue(g.Session)
	defer t.Beats.LeaveQueue(g.Session)
	if err := t.m.checkLevel(g); err != nil {
		return err
	}
	return t.batches.Submit(ctx, node, g)
}

// Alive records a sign of life of a node's session. A heartbeat, with a number other than 0, is
// acknowledged through the Hub once a majority has confirmed that this server is the
// master.
func (t *term) Alive(node string, sessionNumber, beat uint64) {
	if silent := t.Beats.Received(node, sessionNumber, beat); beat != 0 {
		t.expiry.CountLate(sessionNumber, silent)
	}
}

// Verify returns nil when a majority has confirmed, after the call began, that
// this server is the master. Calls share confirmations, so any number of them costs
// little. Errors: ErrNotMaster, ctx's error.
func (t *Term) Verify(ctx context.Context) error {
	if !t.Serves() {
		return gulmerr.NotMaster("", "")
	}
	select {
	case <-t.Beats.AwaitConfirmation():
		return nil
	case <-t.Ctx.Done():
		return gulmerr.NotMaster("", "")
	case <-ctx.Done():
		return ctx.Err()
	}
}

package master

import (
	"cmp"
	"context"
	"time"

	"lock_gulmd/ccs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/master/expiry"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
)

// ForceExpire expires a logged-in node at an operator's request, also while automatic
// fencing is paused; the node is then fenced if it holds anything that requires it. Its
// heartbeats are not acknowledged any more, unless the state refuses. Errors as for Do,
// and ErrInvalid without an operator or a reason, ErrUnknownNode, ErrWrongState.
func (m *Master) ForceExpire(ctx context.Context, node, operator, why string) error {
	t, err := m.master()
	if err != nil {
		return err
	}
	id, err := t.expiry.Force(ctx, node, operator, why)
	if err != nil {
		return err
	}
	m.cfg.Log.Warn("node expired", "server", m.cfg.Server, "node", node, "incarnation", id.Incarnation, "operator", operator,
		"reason", "forced: "+why)
	return nil
}

// Return ends the expiry of a session's node if state.State.MayReturn, because the session is back. Errors as for Do.
func (m *Master) Return(ctx context.Context, x *member.Session) error {
	t, err := m.master()
	if err != nil {
		return err
	}
	return t.expiry.Return(ctx, x)
}

// Missing returns the nodes that were missing and not fenced when this master last looked,
// and how many were logged in, all missing ones included; nothing if it does not serve.
func (m *Master) Missing() (missing []string, loggedIn int) {
	if t := m.serving.Load(); t != nil {
		return t.expiry.LastCensus()
	}
	return nil, 0
}

// PauseFencing pauses automatic expiry and fencing at an operator's request. Errors as
// for Do.
func (m *Master) PauseFencing(ctx context.Context, operator, why string) error {
	return m.changeBreaker(ctx, func(term uint64) state.Command {
		return state.PauseFencing{Term: term, Operator: operator, Reason: why}
	}, "automatic fencing is paused", operator, why)
}

var errNotPaused error = gulmerr.New(gulmerr.ErrNotPending, "automatic fencing is not paused")

// ResumeFencing ends a pause at an operator's request. Errors as for Do, and
// ErrNotPending if fencing is not paused.
func (m *Master) ResumeFencing(ctx context.Context, operator string) error {
	paused := false
	m.cfg.Machine.View(func(s *state.State) { paused = s.Breaker().Paused })
	if !paused {
		// A repeated command adds nothing to the log. A deposed master might not know of a pause.
		return cmp.Or(m.Verify(ctx), errNotPaused)
	}
	return m.changeBreaker(ctx, func(term uint64) state.Command {
		return state.ResumeFencing{Term: term, Operator: operator}
	}, "automatic fencing is resumed", operator, "")
}

// changeBreaker commits an operator's pause or its end.
func (m *Master) changeBreaker(ctx context.Context, command func(term uint64) state.Command, message, operator, why string) error {
	t, err := m.master()
	if err != nil {
		return err
	}
	result, err := t.Do(ctx, command(t.Number))
	switch {
	case err != nil:
		return err
	case result.Reason == reason.NotPending:
		return errNotPaused
	case result.Reason != reason.None:
		return tenure.Refused(result.Reason, "automatic fencing")
	}
	t.expiry.AnnouncePause()
	m.lasting.Counters.CountBreaker(command(t.Number))
	m.cfg.Log.Warn(message, "server", m.cfg.Server, "operator", operator, "reason", why)
	return nil
}

// LeaseLeft returns how much of a lease of an expired incarnation is left by the clock of this
// master, false if this server does not serve. Call it in the View that n is from.
func (m *Master) LeaseLeft(s *state.State, n *member.Node, l state.Lease) (time.Duration, bool) {
	return m.left(s, n.Fence.Heard+expiry.LeaseLimit(l, tenure.LongestExpiry(m.cfg.Cluster(), s)).Milliseconds()), m.Serving()
}

// NetworkWaits says which members of kernel lockspaces did not reach each other when this master last looked, and
// why no node is fenced for it; nothing if this server does not serve. The caller does not change the records.
func (m *Master) NetworkWaits() []*gulmv1.Wait {
	if t := m.serving.Load(); t != nil {
		return t.expiry.LastNetworkWaits()
	}
	return nil
}

// LongestExpiry returns for how long any node may trust its locks after its last sign of life.
// A session keeps the expiry time that it was told at its login, also if the configuration has
// a shorter one since.
func LongestExpiry(c *ccs.Config, s *state.State) time.Duration { return tenure.LongestExpiry(c, s) }

package master

import (
	"cmp"
	"context"
	"time"

	"lock_gulmd/ccs"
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
func (t *term) ForceExpire(ctx context.Context, node, operator, why string) error {
	id, err := t.expiry.Force(ctx, node, operator, why)
	if err != nil {
		return err
	}
	t.m.cfg.Log.Warn("node expired", "server", t.m.cfg.Server, "node", node, "incarnation", id.Incarnation, "operator", operator,
		"reason", "forced: "+why)
	return nil
}

// PauseFencing pauses automatic expiry and fencing at an operator's request. Errors as
// for Do.
func (t *term) PauseFencing(ctx context.Context, operator, why string) error {
	return t.changeBreaker(ctx, state.PauseFencing{Term: t.Number, Operator: operator, Reason: why}, "automatic fencing is paused", operator, why)
}

var errNotPaused error = gulmerr.New(gulmerr.ErrNotPending, "automatic fencing is not paused")

// ResumeFencing ends a pause at an operator's request. Errors as for Do, and
// ErrNotPending if fencing is not paused.
func (t *Term) ResumeFencing(ctx context.Context, operator string) error {
	paused := false
	t.View(func(s *state.State) { paused = s.Breaker().Paused })
	if !paused {
		// A repeated command adds nothing to the log. A deposed master might not know of a pause.
		return cmp.Or(t.Verify(ctx), errNotPaused)
	}
	return t.changeBreaker(ctx, state.ResumeFencing{Term: t.Number, Operator: operator}, "automatic fencing is resumed", operator, "")
}

// changeBreaker commits an operator's pause or its end.
func (t *term) changeBreaker(ctx context.Context, command state.Command, message, operator, why string) error {
	result, err := t.Do(ctx, command)
	switch {
	case err != nil:
		return err
	case result.Reason == reason.NotPending:
		return errNotPaused
	case result.Reason != reason.None:
		return tenure.Refused(result.Reason, "automatic fencing")
	}
	t.expiry.AnnouncePause()
	t.Counters.CountBreaker(command)
	t.m.cfg.Log.Warn(message, "server", t.m.cfg.Server, "operator", operator, "reason", why)
	return nil
}

// LeaseLeft returns how much of a lease of an expired incarnation is left. Call it in the View that n is from.
func (t *term) LeaseLeft(s *state.State, n *member.Node, l state.Lease) time.Duration {
	return t.TimeLeft(s, n.Fence.Heard+expiry.LeaseLimit(l, tenure.LongestExpiry(t.Cluster(), s)).Milliseconds())
}

// LongestExpiry returns for how long any node may trust its locks after its last sign of life.
// A session keeps the expiry time that it was told at its login, also if the configuration has
// a shorter one since.
func LongestExpiry(c *ccs.Config, s *state.State) time.Duration { return tenure.LongestExpiry(c, s) }

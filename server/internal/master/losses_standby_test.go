//go:build e2e

package master

import (
	"errors"
	"testing"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/reason"
)

// A term can end during any call.
func TestLosses_ServerThatDoesNotServeAnswersFromTheState(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		session, end := r.Holder("n1"), r.State().Index()
		r.Apply(state.OpenDoubt{Term: r.Number + 1})
		for _, serving := range []*term{nil, r.term} {
			r.m.serving.Store(serving)
			r.Want("has a channel", r.m.DoubtOver() != nil, serving != nil)
			r.Want("describes the doubt", r.m.WaitingForDoubt(r.State()) != "", serving != nil)
			r.m.Judged(session)
			r.Want("cleared", !r.doubt.WaitsFor(r.State(), "n1"), serving != nil)
			seen, known := r.m.SeenUpTo(r.State(), r.Number, end)
			r.Want("seen, known", []any{seen, known}, []any{end, true})
		}
	})
}

func TestSeenUpTo_EndsWhereTheLogMayDiffer(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		seenUpTo := func() []any {
			seen, known := r.m.SeenUpTo(r.State(), r.Number, 1000)
			return []any{seen, known}
		}
		r.Want("beyond the log", seenUpTo(), []any{r.Before, false})
		end := r.State().Index()
		r.Apply(state.OpenDoubt{Term: r.Number + 1})
		r.Elect()
		r.Want("in a doubt", seenUpTo(), []any{end, false})
	})
}

func TestLostHolder_EndedSessionCountsUntilItsNodeIsSettled(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		lostHolder := func() []any {
			node, refuse := r.m.LostHolder(r.State(), &gulmv1.Attach{Session: 7, Node: "n1"})
			return []any{node, refuse}
		}
		r.Want("without a doubt", lostHolder(), []any{"n1", false})
		r.Apply(state.OpenDoubt{Term: r.Number + 1})
		r.Want("in a doubt", lostHolder(), []any{"n1", true})
		r.Must(r.m.Acknowledge(r.Ctx, "n1", 0, "alice"))
		r.Want("acknowledged", lostHolder(), []any{"n1", false})
	})
}

func TestRefuse_NeedsATerm(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.m.serving.Store(nil)
		r.Want("not the master", errors.Is(r.m.Refuse(r.Ctx, "n1", "", 0), gulmerr.ErrNotMaster), true)
		r.m.serving.Store(r.term)
		r.Apply(state.BeginTerm{Term: r.Number + 1, Server: r.Server})
		err := r.m.Refuse(r.Ctx, "n1", "", 0)
		r.Want("superseded", errors.Is(err, gulmerr.FromReason(reason.StaleTerm.String())), true)
	})
}

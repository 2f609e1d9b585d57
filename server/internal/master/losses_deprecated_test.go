//go:build e2e

package master

import (
	"errors"
	"testing"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/state"
)

func TestDeprecated_AnswersFollowThePosition(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		a := &gulmv1.Attach{Session: r.Holder("n1"), SeenTerm: r.Number, SeenIndex: r.State().Index()}
		r.Apply(state.OpenDoubt{Term: r.Number + 1})
		r.Must(r.m.AwaitInvalidation(r.Ctx))
		r.Want("must report within the log", r.m.MustReport(r.State(), a), false)
		r.m.Judged(a.GetSession())
		r.Want("unaccounted for", r.m.Unaccounted(r.State(), "n1"), false)

		a.SeenIndex++
		r.Want("must report beyond it", r.m.MustReport(r.State(), a), true)
		_, lost := r.m.CompareHoldings(r.State(), a.GetSession(), &gulmv1.Holdings{})
		node, refuse := r.m.LostHolder(r.State(), a)
		r.Want("lost, node, refuse", []any{lost != "", node, refuse}, []any{true, "n1", true})
		r.Want("expired", errors.Is(r.m.Refuse(r.Ctx, node, lost, rigtest.Expiry), gulmerr.ErrNodeExpired), true)
		r.Want("ahead", r.m.Ahead(r.State()), []string{"n1"})
	})
}

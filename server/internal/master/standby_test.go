package master

import (
	"errors"
	"testing"

	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// A handler can outlast the term that it has taken, while its server goes on leading.
func TestCurrent_TermThatHasEndedCommitsNothing(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		g, taken := rigtest.Group(r.Holder("n1"), 2, 3), r.m.Current()
		r.Loop(r.expiry.Acknowledge)
		for _, serves := range []bool{true, false} {
			if !serves {
				r.m.serving.Store(nil)
				r.cancel()
			}
			ctx, before := r.T.Context(), r.State().Index()
			r.Want("has a term", r.m.Current() != nil, serves)
			r.Want("serves", taken.Serves(), serves)
			r.Want("misses nodes", r.m.missesNodes(), false)
			_, committed := taken.Do(ctx, state.ContinueRelease{})
			for call, err := range map[string]error{
				"command":       committed,
				"requests":      taken.Submit(ctx, "n1", g),
				"confirmation":  taken.Verify(ctx),
				"fence by hand": taken.NoteManual(ctx, "n1", member.ManualFence{Operator: "alice"}),
				"hold":          taken.HoldUpgrade(ctx, "alice"),
			} {
				r.Want(call+": succeeds", err == nil, serves)
				r.Want(call+": not the master", errors.Is(err, gulmerr.ErrNotMaster), !serves)
			}
			r.Want("the log grows", r.State().Index() > before, serves)
		}
	})
}

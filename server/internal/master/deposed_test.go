package master

import (
	"context"
	"testing"

	"lock_gulmd/server/internal/master/rigtest"
)

func TestTakeover_StopsAtAFailedBarrier(t *testing.T) {
	for _, deposed := range []bool{false, true} {
		onRig(t, 1, func(r *rig) {
			r.NewTerm()
			followed := false
			r.m.cfg.FollowConfiguration = func(context.Context) { followed = true }
			if deposed {
				r.Depose()
			}
			r.Want("takes over", r.takeover() == nil, !deposed)
			r.Want("has read the configuration from the state", followed, !deposed)
		})
	}
}

func TestTakeover_AgreementNeedsAConfirmation(t *testing.T) {
	onRig(t, 3, func(r *rig) {
		r.Must(r.awaitAgreement(0))
		r.Ctx = r.Within(rigtest.Latency / 2)
		r.Want("agreed by earlier answers", r.awaitAgreement(0) == nil, false)
	})
}

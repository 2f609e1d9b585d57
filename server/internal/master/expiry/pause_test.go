//go:build e2e

package expiry

import (
	"testing"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/state"
)

func TestPause_IsFollowedByTheLongestAllowedSilence(t *testing.T) {
	for _, operator := range []string{"", "alice"} {
		for want, promises := range map[time.Duration][]time.Duration{rigtest.Expiry: nil, 3 * rigtest.Expiry: {3 * rigtest.Expiry, 0}} {
			onRig(t, 1, func(r *rig) {
				for i, promise := range promises {
					r.Holder([]string{"n1", "n2"}[i], rigtest.Promised(promise))
				}
				mayExpire := func() bool {
					may, err := r.mayExpire(r.Ctx, r.look())
					r.Must(err)
					return may
				}
				r.Apply(state.PauseFencing{Term: r.Number, Operator: operator, Reason: "test"})
				r.Want("during the pause", mayExpire(), false)
				if operator != "" {
					time.Sleep(rigtest.Expiry / 2) // a slow commit delays the next look
					r.Apply(state.ResumeFencing{Term: r.Number, Operator: operator})
				}
				r.WantWait("the pause of "+operator, want, func() { r.Await("its end", mayExpire) })
				r.Want("afterwards", mayExpire(), true)
			})
		}
	}
}

func TestBreaker_IsOffWithLeasesOnly(t *testing.T) {
	for lease, want := range map[time.Duration]bool{0: true, time.Minute: false} {
		c := &ccs.Config{Lock: ccs.LockGulm{BreakerNodes: 2, ClusterLease: lease}}
		if got := BreakerTrips(c, 5, 5, 5); got != want {
			t.Errorf("with a cluster lease of %v it trips: %v", lease, got)
		}
	}
}

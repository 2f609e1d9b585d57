//go:build e2e

package master

import (
	"testing"
	"time"

	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/codec"
)

func TestUpgrade_RejectedLevelIsAnError(t *testing.T) {
	beforeTheFirstLevel := func(base *rigtest.Rig) *rig {
		r := newRig(base)
		base.Subject.TakeOver = func() {
			r.FixSettings()
			r.Apply(state.BeginTerm{Term: r.Number, Server: r.Server})
		}
		return r
	}
	rigtest.OnRaft(t, 1, beforeTheFirstLevel, func(r *rig) {
		r.Must(r.raiseTo(r.Ctx, codec.Newest, "test", "alice"))
		r.Want("a lower level is accepted", r.raiseTo(r.Ctx, 2, "test", "alice") == nil, false)
	})
}

// A server that is away may come back with an older release.
func TestUpgrade_LevelNeedsEveryServerButDoesNotWaitLong(t *testing.T) {
	onRig(t, 3, func(r *rig) {
		began := time.Now()
		r.Want("level of all", rigtest.First(r.foundersLevel()), uint32(codec.Newest))
		r.Want("wait for it", time.Since(began), time.Duration(0))
		r.Stop(r.Standbys[0])
		time.Sleep(2 * tenure.ContactLimit)
		r.Ctx = r.Within(time.Minute)
		r.WantWait("the absent server", upgradePeriod, func() { r.Want("level without it", rigtest.First(r.foundersLevel()), uint32(0)) })
	})
}

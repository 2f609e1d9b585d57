//go:build e2e

package master

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/retained"
)

func TestHold_CountsFromTheLogoutAndEndsWithOneEntry(t *testing.T) {
	const hold = time.Minute
	onRig(t, 1, func(r *rig) {
		logout := state.Logout{Session: r.holderOfOne(retained.PolicyFence, 0)}
		add := func() error { return r.m.AddHold(&logout, hold.Milliseconds()) }
		r.Want("rejected in a cluster that fences", errors.Is(add(), gulmerr.ErrInvalid), true)
		r.Config.Lock.ClusterLease, r.Config.Lock.MaxSessions = hold, 1

		var entries atomic.Int32
		rigtest.OnCommit(r.Rig, func(state.EndHolds) { entries.Add(1) })
		r.Loop(r.endHolds)
		time.Sleep(hold)
		r.Must(add())
		r.Apply(logout)
		r.Want("rejected above the limit", errors.Is(add(), gulmerr.ErrMaxSessions), true)
		r.WantWait("the hold", hold, func() {
			time.Sleep(hold / 2)
			r.Await("its end", func() bool { return add() == nil })
		})
		r.Want("log entries", entries.Load(), int32(1))
	})
}

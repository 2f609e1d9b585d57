//go:build e2e

package expiry

import (
	"testing"
	"time"

	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/state"
)

func TestMissesNodes_OnlyThoseThatOweAHeartbeat(t *testing.T) {
	for name, prepare := range map[string]func(*rig){
		"node":         func(r *rig) { r.Holder("n1") },
		"expired node": func(r *rig) { r.Fail("n1") },
		"lock server":  func(r *rig) { r.Enter("lk2") },
	} {
		onRig(t, 1, func(r *rig) {
			prepare(r)
			r.look()
			r.Want(name+": at first", r.MissesNodes(), false)
			time.Sleep(rigtest.Expiry)
			r.Want(name+": after a silence", r.MissesNodes(), name == "node")
			r.Beats.Measure(nil, 0) // the next look forgets ended sessions before it lists the expected ones
			r.Want(name+": after its end", r.MissesNodes(), false)
		})
	}
}

func TestLook_StatusIsEmptyBeforeTheFirst(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		newPartition(r).report()
		for looks := range 2 {
			_, loggedIn := r.LastCensus()
			r.Want("nodes", loggedIn, 2*looks)
			r.Want("broken paths", len(r.LastNetworkWaits()), looks)
			r.Want("misses nodes", r.MissesNodes(), false)
			r.look()
		}
	})
}

func TestLook_ForgetsTheReportsOfEndedSessions(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		ended, living := r.Login("n1"), r.Login("n2")
		r.Reported(ended, SessionReport{Unused: 1})
		r.Reported(living, SessionReport{Unused: 2})
		r.Apply(state.Logout{Session: ended})
		r.look()
		r.Want("unused locks", r.UnusedLocks(), uint64(2))
	})
}

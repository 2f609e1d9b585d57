package master

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/outbox"
	"lock_gulmd/server/internal/state"
)

func TestTakeover_BarrierAndConfigurationComeFirst(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.Want("founded", r.State().Disks().Cluster != "", true)
		r.NewTerm()
		rigtest.OnCommit(r.Rig, func(state.ServerLeft) { time.Sleep(time.Second) })
		earlier, err := r.batches.Write(r.Ctx, state.ServerLeft{Server: "lk2"})
		r.Must(err)
		r.m.cfg.FollowConfiguration = func(context.Context) { r.Config.Lock.HeartbeatRate *= 2 }
		r.Must(r.takeover())
		_, index, err := earlier.Wait(r.Ctx)
		r.Must(err)
		r.Want("last entry before the term", r.Before, index)
		r.Want("expiry", r.Settings.Expiry, 2*rigtest.Expiry)
	})
}

func TestTakeover_RefusedAfterANewerTerm(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.Apply(state.BeginTerm{Term: r.Number + 5, Server: "lk2"})
		r.NewTerm()
		r.Want("has taken over", r.takeover() == nil, false)
	})
}

func TestTakeover_NeedsAgreementOfAMajority(t *testing.T) {
	for _, tt := range []struct {
		skews            [2]uint64
		serves, outvoted bool
	}{{[2]uint64{0, 1}, true, false}, {[2]uint64{1, 2}, false, false}, {[2]uint64{1, 1}, false, true}} {
		onRig(t, 3, func(r *rig) {
			for i, name := range r.Standbys {
				r.Machines[name].Skew.Store(tt.skews[i])
			}
			r.Want("the term ends", errors.Is(r.watchAgreement(r.Within(3*time.Second)), errDisagreement), !tt.serves)
			r.NewTerm()
			r.Ctx = r.Within(3 * time.Second)
			r.Want("takes over", r.takeover() == nil, tt.serves)
			r.Want("stops", r.Machines[r.m.cfg.Server].Failed.Load(), tt.outvoted)
		})
	}
}

func TestTerm_FailedBatchEndsItAndItsStreams(t *testing.T) {
	for _, inFlight := range []bool{false, true} {
		onRig(t, 3, func(r *rig) {
			g := rigtest.Group(r.Holder("n1"), 2, 3)
			r.NewTerm()
			ended := r.Loop(func(context.Context) error { return r.run() })
			r.Await("the takeover", r.m.Serving)
			outbox := r.m.cfg.Hub.Attach(g.Session, outbox.Message{})
			r.Stop(r.Standbys...)
			if !inFlight {
				r.Stop(r.m.cfg.Server)
			}
			r.Want("the stream is open at first", rigtest.Succeeds(outbox.Take()), true)
			r.Must(r.term.Submit(r.Ctx, "n1", g))
			time.Sleep(rigtest.Expiry / 2)
			r.Want("serves", r.m.Serving(), false)
			r.Want("the stream is open", rigtest.Succeeds(outbox.Take()), false)
			r.cancel()
			r.Want("the outcome is unknown", errors.Is(<-ended, gulmerr.ErrUnavailable), inFlight)
		})
	}
}

func TestTerm_BeginsAgainWithAChangedExpiry(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.NewTerm()
		var config atomic.Pointer[ccs.Config]
		config.Store(r.Config)
		r.m.cfg.Cluster = config.Load
		r.Loops.Go(func() { r.m.Run(r.Ctx) })
		r.Await("the takeover", r.m.Serving)
		changed := *r.Config
		changed.Lock.HeartbeatRate *= 2
		config.Store(&changed)
		r.Await("the new expiry", func() bool { now := r.m.serving.Load(); return now != nil && now.Settings.Expiry == 2*rigtest.Expiry })
	})
}

package master

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/session"
	"lock_gulmd/server/state"
)

func TestTakeover_BarrierAndConfigurationComeFirst(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.want("founded", r.state().Disks().Cluster != "", true)
		r.newTerm()
		onCommit(r, func(state.ServerLeft) { time.Sleep(time.Second) })
		earlier, err := r.batches.write(r.Ctx, state.ServerLeft{Server: "lk2"})
		r.must(err)
		r.m.cfg.FollowConfiguration = func(context.Context) { r.config.Lock.HeartbeatRate *= 2 }
		r.must(r.takeover())
		_, index, err := earlier.Wait(r.Ctx)
		r.must(err)
		r.want("last entry before the term", r.Before, index)
		r.want("expiry", r.Settings.Expiry, 2*rigExpiry)
	})
}

func TestTakeover_RefusedAfterANewerTerm(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.apply(state.BeginTerm{Term: r.Number + 5, Server: "lk2"})
		r.newTerm()
		r.want("has taken over", r.takeover() == nil, false)
	})
}

func TestTakeover_NeedsAgreementOfAMajority(t *testing.T) {
	for _, tt := range []struct {
		skews            [2]uint64
		serves, outvoted bool
	}{{[2]uint64{0, 1}, true, false}, {[2]uint64{1, 2}, false, false}, {[2]uint64{1, 1}, false, true}} {
		onRig(t, 3, func(r *rig) {
			for i, name := range r.standbys {
				r.servers[name].skew.Store(tt.skews[i])
			}
			r.want("the term ends", errors.Is(r.watchAgreement(r.within(3*time.Second)), errDisagreement), !tt.serves)
			r.newTerm()
			r.Ctx = r.within(3 * time.Second)
			r.want("takes over", r.takeover() == nil, tt.serves)
			r.want("stops", r.servers[r.m.cfg.Server].failed.Load(), tt.outvoted)
		})
	}
}

func TestTerm_FailedBatchEndsItAndItsStreams(t *testing.T) {
	for _, inFlight := range []bool{false, true} {
		onRig(t, 3, func(r *rig) {
			g := group(r.holder("n1"), 2, 3)
			r.newTerm()
			ended := r.loop(func(context.Context) error { return r.run() })
			r.await("the takeover", r.m.Serving)
			outbox := r.m.cfg.Hub.Attach(g.Session, session.Message{})
			r.stop(r.standbys...)
			if !inFlight {
				r.stop(r.m.cfg.Server)
			}
			r.want("the stream is open at first", succeeds(outbox.Take()), true)
			r.must(r.m.Submit(r.Ctx, "n1", g))
			time.Sleep(rigExpiry / 2)
			r.want("serves", r.m.Serving(), false)
			r.want("the stream is open", succeeds(outbox.Take()), false)
			r.cancel()
			r.want("the outcome is unknown", errors.Is(<-ended, gulmerr.ErrUnavailable), inFlight)
		})
	}
}

func TestTerm_BeginsAgainWithAChangedExpiry(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.newTerm()
		var config atomic.Pointer[ccs.Config]
		config.Store(r.config)
		r.m.cfg.Cluster = config.Load
		r.loops.Go(func() { r.m.Run(r.Ctx) })
		r.await("the takeover", r.m.Serving)
		changed := *r.config
		changed.Lock.HeartbeatRate *= 2
		config.Store(&changed)
		r.await("the new expiry", func() bool { now := r.m.serving.Load(); return now != nil && now.Settings.Expiry == 2*rigExpiry })
	})
}

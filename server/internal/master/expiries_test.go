package master

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/outbox"
	"lock_gulmd/server/internal/state/member"
)

func TestHeartbeat_NeedsAMajority(t *testing.T) {
	for _, deposed := range []bool{false, true} {
		onRig(t, 1, func(r *rig) {
			number := r.Holder("n1")
			outbox := r.m.cfg.Hub.Attach(number, outbox.Message{})
			if deposed {
				r.Depose()
			}
			r.term.Alive("n1", number, 1)
			r.Loop(r.expiry.Acknowledge)
			r.Want("verified", r.m.Current().Verify(r.Within(time.Second)) == nil, !deposed)
			synctest.Wait()
			r.Want("acknowledged", rigtest.First(outbox.Take()).Beat == 1, !deposed)
		})
	}
}

func TestHeartbeat_NeedsAConfirmationThatBeganLater(t *testing.T) {
	onRig(t, 3, func(r *rig) {
		number := r.Holder("n1")
		outbox := r.m.cfg.Hub.Attach(number, outbox.Message{})
		r.term.Alive("n1", number, 1)
		confirmed := r.Beats.AwaitConfirmation()
		r.Loop(r.expiry.Acknowledge)
		synctest.Wait()
		r.term.Alive("n1", number, 2)
		<-confirmed
		synctest.Wait()
		r.Want("after the first confirmation", rigtest.First(outbox.Take()).Beat, uint64(1))
		time.Sleep(time.Second)
		r.Want("after the second", rigtest.First(outbox.Take()).Beat, uint64(2))
	})
}

func TestExpiry_NotWhileTheQueueIsFull(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.maxQueued = 1
		r.Elect()
		g := rigtest.Group(r.Holder("n1"), 2, 3)
		r.Must(r.term.Submit(r.Ctx, "n1", g))
		blocked := r.Loop(func(context.Context) error { return r.term.Submit(r.Within(2*rigtest.Expiry), "n1", g) })
		r.watch(2 * rigtest.Expiry)
		if err := <-blocked; err == nil {
			t.Error("the queue was not full")
		}
		r.watch(rigtest.Expiry)
		r.Want("just before the expiry", r.StateOf("n1"), member.LoggedIn)
		r.watch(2 * time.Second)
		r.Want("after the expiry", r.StateOf("n1"), member.Expired)
	})
}

func TestExpiry_AwaitedNodeHasTimeAfterAStart(t *testing.T) {
	for _, recovered := range []bool{false, true} {
		onRig(t, 1, func(r *rig) {
			r.Holder("n1")
			pending := r.Fail("n2")
			r.Config.Lock.FenceStartDelay = time.Minute
			r.Stop("lk1")
			r.Start("lk1")
			r.NewTerm()
			r.Must(r.m.cfg.Replica.Barrier(r.Ctx))
			r.State().Doubt().Former = recovered
			r.Elect()
			r.watch(2 * rigtest.Expiry)
			r.Want("expired", r.StateOf("n1") == member.Expired, recovered)
			r.Loop(r.fencing.FenceExpired)
			time.Sleep(time.Second)
			r.Want("fence has begun", r.Power.Off(pending.Node), recovered)
		})
	}
}

// A node that an operator expires may be alive, and has not lost its locks yet.
func TestForceExpire_NextBootWaitsUntilTheLocksAreLost(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.Holder("n1")
		r.Must(r.term.ForceExpire(r.Ctx, "n1", "alice", "test"))
		r.WantWait("the login", timing.LostSilence(rigtest.Expiry), func() {
			r.Await("the login", func() bool { return r.arrivals.Replaces(r.Reboot("n1"), "") != 0 })
		})
	})
}

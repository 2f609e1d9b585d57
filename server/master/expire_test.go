package master

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/server/member"
	"lock_gulmd/server/retained"
	"lock_gulmd/server/session"
	"lock_gulmd/server/state"
)

// watch looks for late nodes for some time.
func (r *rig) watch(d time.Duration) {
	r.t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(r.LookPeriod()) {
		r.must(r.expireSuspects(r.Ctx))
	}
}

// wantExpiry checks that n1 is expired after the given time, and not before.
func (r *rig) wantExpiry(after time.Duration) {
	r.t.Helper()
	r.wantExpiryOf("n1", after)
}

func (r *rig) wantExpiryOf(node string, after time.Duration) {
	r.t.Helper()
	r.watch(after)
	r.want("just before the expiry", r.stateOf(node), member.LoggedIn)
	r.watch(2 * time.Second)
	r.want("after the expiry", r.stateOf(node), member.Expired)
}

func TestHeartbeat_NeedsAMajority(t *testing.T) {
	for _, deposed := range []bool{false, true} {
		onRig(t, 1, func(r *rig) {
			number := r.holder("n1")
			outbox := r.m.cfg.Hub.Attach(number, session.Message{})
			if deposed {
				r.depose()
			}
			r.m.Alive("n1", number, 1)
			r.loop(r.acknowledge)
			r.want("verified", r.m.Verify(r.within(time.Second)) == nil, !deposed)
			synctest.Wait()
			r.want("acknowledged", first(outbox.Take()).Beat == 1, !deposed)
		})
	}
}

func TestHeartbeat_NeedsAConfirmationThatBeganLater(t *testing.T) {
	onRig(t, 3, func(r *rig) {
		number := r.holder("n1")
		outbox := r.m.cfg.Hub.Attach(number, session.Message{})
		r.m.Alive("n1", number, 1)
		confirmed := r.Beats.AwaitConfirmation()
		r.loop(r.acknowledge)
		synctest.Wait()
		r.m.Alive("n1", number, 2)
		<-confirmed
		synctest.Wait()
		r.want("after the first confirmation", first(outbox.Take()).Beat, uint64(1))
		time.Sleep(time.Second)
		r.want("after the second", first(outbox.Take()).Beat, uint64(2))
	})
}

func TestExpiry_WaitsWhileTheMasterSuspectsItself(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.holder("n1")
		until := time.Now().Add(2 * rigExpiry)
		r.suspectsItself = func() bool { return time.Now().Before(until) }
		r.wantExpiry(2 * rigExpiry)
	})
}

func TestExpiry_LongestPromiseOfAnySiblingCounts(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.holder("n1", promised(2*rigExpiry))
		r.holder("n1")
		r.wantExpiry(2 * rigExpiry)
	})
}

func TestExpiry_OldContactDoesNotShortenGrace(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		number := r.holder("n1")
		r.look()
		r.Beats.RecordContact("n1", number, time.Now().Add(-time.Hour))
		r.wantExpiry(rigExpiry)
	})
}

func TestExpiry_ForwardedSessionGetsTimeAfterItsForwarderFails(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		number := r.holder("n1")
		r.watch(rigExpiry / 2)
		r.m.Forwarded(number, "gone")
		r.wantExpiry(rigExpiry)
	})
}

func TestExpiry_NotWhileTheQueueIsFull(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		g := group(r.holder("n1"), 2, 3)
		r.batches.queue.capacity = 1
		r.must(r.m.Submit(r.Ctx, "n1", g))
		blocked := r.loop(func(context.Context) error { return r.m.Submit(r.within(2*rigExpiry), "n1", g) })
		r.watch(2 * rigExpiry)
		if err := <-blocked; err == nil {
			t.Error("the queue was not full")
		}
		r.wantExpiry(rigExpiry)
	})
}

func TestExpiry_ServersAndProgramsNeedNoHeartbeats(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.enter("lk1")
		daemon := r.login("n1")
		r.holder("n1", programOf(daemon))
		r.holder("n2")
		r.look()
		time.Sleep(2 * rigExpiry)
		r.m.Alive("n1", daemon, 1)
		r.want("missing", r.look().missing, map[string]bool{"n2": true})
	})
}

func TestExpiry_LastCheckFollowsTheConfirmation(t *testing.T) {
	for _, beats := range []bool{false, true} {
		for _, idle := range []bool{false, true} {
			onRig(t, 3, func(r *rig) {
				number := r.login("n1")
				if !idle {
					r.join(number, retained.PolicyFence, 0)
				}
				r.look()
				time.Sleep(rigExpiry + time.Second)
				done := r.loop(r.expireSuspects)
				synctest.Wait()
				if beats {
					r.m.Alive("n1", number, 1)
				}
				r.must(<-done)
				r.want("logged in", r.stateOf("n1") == member.LoggedIn, beats)
				r.want("expired", r.stateOf("n1") == member.Expired, !beats && !idle)
				r.want("gets acknowledgements", r.getsAcks(number), beats)
			})
		}
	}
}

func TestExpiry_RefusedAfterARequestInFlight(t *testing.T) {
	for _, flags := range []member.SessionFlags{0, member.Unimportant} {
		onRig(t, 1, func(r *rig) {
			number := r.join(r.login("n1", func(req *member.LoginRequest) { req.Flags = flags }), retained.PolicyLease, rigExpiry)
			r.look()
			time.Sleep(rigExpiry + time.Second)
			onCommit(r, func(*state.Batch) { time.Sleep(time.Second) })
			r.loops.Go(func() { r.join(number, retained.PolicyLease, rigExpiry) })
			synctest.Wait()
			for _, survives := range []bool{true, false} {
				r.must(r.expireSuspects(r.Ctx))
				r.want("logged in", r.stateOf("n1") == member.LoggedIn, survives)
				r.want("gets acknowledgements", r.getsAcks(number), survives)
			}
		})
	}
}

func TestExpiry_SessionEndsAloneAfterItsLease(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		number := r.join(r.login("n1", func(req *member.LoginRequest) { req.Flags = member.Unimportant }), retained.PolicyLease, 2*rigExpiry)
		r.watch(2 * rigExpiry)
		r.want("at the end of its lease", r.hasSession(number), true)
		r.watch(time.Second)
		r.want("session exists", r.hasSession(number), false)
	})
}

func TestExpiry_AwaitedNodeHasTimeAfterAStart(t *testing.T) {
	for _, recovered := range []bool{false, true} {
		onRig(t, 1, func(r *rig) {
			r.holder("n1")
			pending := r.fail("n2")
			r.config.Lock.FenceStartDelay = time.Minute
			r.stop("lk1")
			r.start("lk1")
			r.newTerm()
			r.must(r.m.cfg.Replica.Barrier(r.Ctx))
			r.state().Doubt().Former = recovered
			r.elect()
			r.watch(2 * rigExpiry)
			r.want("expired", r.stateOf("n1") == member.Expired, recovered)
			r.want("fence may begin", r.fenceBlocked(pending) == "", recovered)
		})
	}
}

func TestLease_EndsAfterLastContactAndLongestExpiry(t *testing.T) {
	for _, forced := range []bool{false, true} {
		onRig(t, 1, func(r *rig) {
			r.apply(state.ClockAdvanced{Term: r.Number, Clock: time.Hour.Milliseconds()})
			r.elect()
			r.want("the clock continues", r.Clock() >= time.Hour.Milliseconds(), true)
			r.login("n2", promised(3*rigExpiry))
			number := r.join(r.login("n1"), retained.PolicyLease, 2*rigExpiry)
			r.wantWait("the lease", 3*rigExpiry, func() {
				if forced {
					r.must(r.m.ForceExpire(r.Ctx, "n1", "alice", "test"))
					r.want("gets acknowledgements", r.getsAcks(number), false)
				} else {
					r.wantExpiry(rigExpiry)
				}
				r.endLeasesOf(r.within(time.Minute), n1)
			})
		})
	}
}

func TestPause_OnlyItsOperatorEndsIt(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.holder("n1")
		r.must(r.m.PauseFencing(r.Ctx, "alice", "test"))
		onCommit(r, func(c state.Command) { r.t.Errorf("%T during a pause", c) })
		r.watch(2 * rigExpiry)
		onCommit(r, func(state.Command) {})
		r.must(r.m.ResumeFencing(r.Ctx, "alice"))
		r.wantExpiry(0)
	})
}

func TestBreaker_PausesUntilVanishedNodesAreDealtWith(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.config.Lock.BreakerNodes, r.config.Lock.BreakerWindow = 2, 2*rigExpiry
		r.holder("n1")
		r.fail("n2")
		r.fail("n3")
		r.watch(5 * rigExpiry)
		r.want("long after the window", r.stateOf("n1"), member.LoggedIn)
		r.must(r.m.Acknowledge(r.Ctx, "n2", 0, "alice"))
		r.wantExpiry(rigExpiry)
	})
}

package expiry

import (
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/retained"
)

// watch looks for late nodes for some time.
func (r *rig) watch(d time.Duration) {
	r.T.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(r.LookPeriod()) {
		r.Must(r.expireSuspects(r.Ctx))
	}
}

// wantExpiry checks that n1 is expired after the given time, and not before.
func (r *rig) wantExpiry(after time.Duration) {
	r.T.Helper()
	r.wantExpiryOf("n1", after)
}

func (r *rig) wantExpiryOf(node string, after time.Duration) {
	r.T.Helper()
	r.watch(after)
	r.Want("just before the expiry", r.StateOf(node), member.LoggedIn)
	r.watch(2 * time.Second)
	r.Want("after the expiry", r.StateOf(node), member.Expired)
}

func TestExpiry_WaitsWhileTheMasterSuspectsItself(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.Holder("n1")
		until := time.Now().Add(2 * rigtest.Expiry)
		r.suspectsItself = func() bool { return time.Now().Before(until) }
		r.wantExpiry(2 * rigtest.Expiry)
	})
}

func TestExpiry_LongestPromiseOfAnySiblingCounts(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.Holder("n1", rigtest.Promised(2*rigtest.Expiry))
		r.Holder("n1")
		r.wantExpiry(2 * rigtest.Expiry)
	})
}

func TestExpiry_OldContactDoesNotShortenGrace(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		number := r.Holder("n1")
		r.look()
		r.Beats.RecordContact("n1", number, time.Now().Add(-time.Hour))
		r.wantExpiry(rigtest.Expiry)
	})
}

func TestExpiry_ForwardedSessionGetsTimeAfterItsForwarderFails(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		number := r.Holder("n1")
		r.watch(rigtest.Expiry / 2)
		r.Beats.SetForwarder(number, "gone")
		r.wantExpiry(rigtest.Expiry)
	})
}

func TestExpiry_ServersAndProgramsNeedNoHeartbeats(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.Enter("lk1")
		daemon := r.Login("n1")
		r.Holder("n1", rigtest.ProgramOf(daemon))
		r.Holder("n2")
		r.look()
		time.Sleep(2 * rigtest.Expiry)
		r.Beats.Received("n1", daemon, 1)
		r.Want("missing", r.look().missing, map[string]bool{"n2": true})
	})
}

func TestExpiry_LastCheckFollowsTheConfirmation(t *testing.T) {
	for _, beats := range []bool{false, true} {
		for _, idle := range []bool{false, true} {
			onRig(t, 3, func(r *rig) {
				number := r.Login("n1")
				if !idle {
					r.Join(number, retained.PolicyFence, 0)
				}
				r.look()
				time.Sleep(rigtest.Expiry + time.Second)
				done := r.Loop(r.expireSuspects)
				synctest.Wait()
				if beats {
					r.Beats.Received("n1", number, 1)
				}
				r.Must(<-done)
				r.Want("logged in", r.StateOf("n1") == member.LoggedIn, beats)
				r.Want("expired", r.StateOf("n1") == member.Expired, !beats && !idle)
				r.Want("gets acknowledgements", r.HasSession(number) && r.GetsAcks(number), beats)
			})
		}
	}
}

func TestExpiry_RefusedAfterARequestInFlight(t *testing.T) {
	for _, flags := range []member.SessionFlags{0, member.Unimportant} {
		onRig(t, 1, func(r *rig) {
			number := r.Join(r.Login("n1", func(req *member.LoginRequest) { req.Flags = flags }), retained.PolicyLease, rigtest.Expiry)
			r.look()
			time.Sleep(rigtest.Expiry + time.Second)
			rigtest.OnCommit(r.Rig, func(*state.Batch) { time.Sleep(time.Second) })
			r.Loops.Go(func() { r.Join(number, retained.PolicyLease, rigtest.Expiry) })
			synctest.Wait()
			for _, survives := range []bool{true, false} {
				r.Must(r.expireSuspects(r.Ctx))
				r.Want("logged in", r.StateOf("n1") == member.LoggedIn, survives)
				// A revocable expiry takes the streams away instead.
				r.Want("gets acknowledgements", r.GetsAcks(number), survives || flags == member.Unimportant)
			}
		})
	}
}

func TestExpiry_SessionEndsAloneAfterItsLease(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		number, other := r.leased(2*rigtest.Expiry), r.Login("n1")
		r.beatFor(2*rigtest.Expiry+timing.LeaseMargin, "n1", other)
		r.Want("at the end of its lease", r.HasSession(number), true)
		r.beatFor(time.Second, "n1", other)
		r.Want("session exists", r.HasSession(number), false)
		r.Want("its node", r.StateOf("n1"), member.LoggedIn)
	})
}

func TestLease_EndsAfterLastContactAndLongestExpiry(t *testing.T) {
	for _, forced := range []bool{false, true} {
		onRig(t, 1, func(r *rig) {
			r.Apply(state.ClockAdvanced{Term: r.Number, Clock: time.Hour.Milliseconds()})
			r.Elect()
			r.Want("the clock continues", r.Clock() >= time.Hour.Milliseconds(), true)
			r.Login("n2", rigtest.Promised(3*rigtest.Expiry))
			number := r.Join(r.Login("n1"), retained.PolicyLease, 2*rigtest.Expiry)
			r.WantWait("the lease", 3*rigtest.Expiry+timing.LeaseMargin, func() {
				if forced {
					r.Want("expired", rigtest.Succeeds(r.Force(r.Ctx, "n1", "alice", "test")), true)
					r.Want("gets acknowledgements", r.GetsAcks(number), false)
				} else {
					r.wantExpiry(rigtest.Expiry)
				}
				r.endLeasesOf(r.Within(time.Minute), rigtest.N1)
			})
		})
	}
}

func TestPause_OnlyItsOperatorEndsIt(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.Holder("n1")
		r.PauseFencing()
		rigtest.OnCommit(r.Rig, func(c state.Command) { r.T.Errorf("%T during a pause", c) })
		r.watch(2 * rigtest.Expiry)
		rigtest.OnCommit(r.Rig, func(state.Command) {})
		r.Apply(state.ResumeFencing{Term: r.Number, Operator: "alice"})
		r.wantExpiry(rigtest.Expiry) // the node gets time to reconnect
	})
}

func TestBreaker_PausesUntilVanishedNodesAreDealtWith(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.Config.Lock.BreakerNodes, r.Config.Lock.BreakerWindow = 2, 2*rigtest.Expiry
		r.Holder("n1")
		r.Fail("n2")
		r.Fail("n3")
		r.watch(2 * rigtest.Expiry)
		rigtest.OnCommit(r.Rig, func(c state.Command) { r.T.Errorf("%T during a pause", c) })
		r.watch(3 * rigtest.Expiry)
		rigtest.OnCommit(r.Rig, func(state.Command) {})
		r.Want("long after the window", r.StateOf("n1"), member.LoggedIn)
		r.Rig.Acknowledge("n2")
		r.wantExpiry(rigtest.Expiry)
	})
}

// beatFor watches while sessions of a node send heartbeats, and reports whether all were acknowledged at once.
func (r *rig) beatFor(d time.Duration, node string, sessions ...uint64) bool {
	r.T.Helper()
	unanswered := 0
	for end := time.Now().Add(d); time.Now().Before(end) && r.StateOf(node) == member.LoggedIn; r.watch(r.LookPeriod()) {
		for _, number := range sessions {
			r.Beats.Received(node, number, 1)
			unanswered++
		}
		r.Beats.AcknowledgeSafe(rigtest.First(r.Beats.TakePending()), timing.SiblingSilence(rigtest.Expiry), func(uint64, uint64) { unanswered-- })
	}
	return unanswered == 0
}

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

// leased logs in a session of n1 that ends alone, and has a lease.
func (r *rig) leased(lease time.Duration) uint64 {
	return r.Join(r.Login("n1", func(req *member.LoginRequest) { req.Flags = member.Unimportant }), retained.PolicyLease, lease)
}

// heardMachine logs in the master's own lock server, whose machine is always heard.
func (r *rig) heardMachine() string {
	r.Enter(r.Server)
	return r.Server
}

func (r *rig) comeBack(session uint64) {
	r.T.Helper()
	x, _ := r.State().Members().Session(session)
	r.Must(r.Return(r.Ctx, &x))
	r.Want("after the return", r.StateOf(x.Node), member.LoggedIn)
}

func TestMachine_ReturnRestartsTheLease(t *testing.T) {
	const lease = time.Hour
	onRig(t, 1, func(r *rig) {
		number := r.leased(lease)
		r.wantExpiry(rigtest.Expiry)
		done := make(chan struct{})
		r.Loops.Go(func() { defer close(done); r.endLeasesOf(r.Within(2*lease), rigtest.N1) }) // it misses the return
		time.Sleep(lease / 2)
		r.comeBack(number)
		r.Want("gets acknowledgements", r.GetsAcks(number), true)
		heard := time.Now()
		r.wantExpiry(rigtest.Expiry)
		time.Sleep(time.Until(heard.Add(lease + lease/100 + timing.LeaseMargin - time.Second)))
		r.Want("within the margin", r.StateOf("n1"), member.Expired)
		time.Sleep(2 * time.Second)
		r.Want("after the margin", r.StateOf("n1"), member.Fenced)
		<-done
	})
}

func TestMachine_ReturnOfOneSessionRenewsNoOther(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		dead, alive := r.leased(3*rigtest.Expiry), r.Login("n1")
		r.wantExpiry(rigtest.Expiry)
		r.watch(rigtest.Expiry)
		r.comeBack(alive)
		r.beatFor(rigtest.Expiry+timing.LeaseMargin, "n1", alive)
		r.Want("the silent session exists", r.HasSession(dead), false)
		r.Want("state", r.StateOf("n1"), member.LoggedIn)
	})
}

func TestMachine_HeartbeatOfAnySessionSavesIt(t *testing.T) {
	for first := range 2 {
		onRig(t, 3, func(r *rig) {
			all := []uint64{r.leased(time.Hour), r.leased(time.Hour)}
			r.look()
			time.Sleep(rigtest.Expiry + time.Second)
			done := r.Loop(r.expireSuspects)
			synctest.Wait()
			r.Beats.Received("n1", all[first], 1)
			r.Must(<-done)
			r.Want("state", r.StateOf("n1"), member.LoggedIn)
		})
	}
}

func TestMachine_LoneSessionSurvivesALateSignOfLife(t *testing.T) {
	for _, request := range []bool{false, true} {
		onRig(t, 3, func(r *rig) {
			node := r.heardMachine()
			number := r.Join(r.Login(node, func(req *member.LoginRequest) { req.Flags = member.Unimportant }), retained.PolicyLease, rigtest.Expiry)
			r.look()
			time.Sleep(rigtest.Expiry + timing.LeaseMargin + time.Second)
			ended := r.look().ended
			r.Want("late sessions", len(ended), 1)
			if request {
				r.Join(number, retained.PolicyLease, rigtest.Expiry)
			} else {
				r.Beats.Received(node, number, 1)
			}
			r.Must(r.endSessions(r.Ctx, ended))
			r.Want("session exists", r.HasSession(number), true)
			r.Want("gets acknowledgements", r.GetsAcks(number), true)
		})
	}
}

func TestMachine_IdleNodesIgnoreTheBreaker(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.Config.Lock.BreakerNodes = 2
		for _, node := range []string{"n1", "n2", "n3"} {
			r.Login(node)
		}
		r.watch(rigtest.Expiry + time.Second)
		r.Want("fence", r.Record("n3").Fence.State, member.FenceLeaseEnded)
		r.Want("breaker", r.State().Breaker(), state.Breaker{})
		r.Want("missing", len(r.look().missing), 0)

		r.PauseFencing()
		r.Login("n1")
		r.watch(rigtest.Expiry + time.Second)
		r.Want("during a pause", r.StateOf("n1"), member.Fenced)
	})
}

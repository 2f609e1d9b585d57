//go:build e2e

package logloss

import (
	"context"
	"sync"
	"testing"
	"time"

	"lock_gulmd/server/internal/master/arrival"
	"lock_gulmd/server/internal/master/expiry"
	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/outbox"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/retained"
)

// duringConfirmation is a leader that calls a function while it asks the majority.
type duringConfirmation struct {
	tenure.Leader
	call func()
}

func (l duringConfirmation) Verify(ctx context.Context) error {
	l.call()
	return l.Leader.Verify(ctx)
}

// A refused node is expired one expiry time after its refusal, so it must get no acknowledgement in between.
func TestRefusal_OutlastsAnExpiryThatTheStateRejects(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		number := r.Holder("n1")
		ctx, cancel := context.WithCancel(r.Ctx)
		r.Term.Leader = duringConfirmation{r.Term.Leader, sync.OnceFunc(func() {
			r.Join(number, retained.PolicyFence, 0) // a request that arrived before the silence is committed
		})}
		e := expiry.New(r.Term, arrival.New(r.Term, r.MasterSeen()), outbox.NewHub(0), func() bool { return false })
		rigtest.OnCommit(r.Rig, func(state.Expire) { r.Beats.Received("n1", number, 1) })
		var loops sync.WaitGroup
		loops.Go(func() { _ = e.WatchStalls(ctx) })
		loops.Go(func() { _ = e.ExpireLate(ctx) })
		defer loops.Wait()
		defer cancel()

		time.Sleep(rigtest.Expiry / 2)
		r.Want("acknowledged before the refusal", r.GetsAcks(number), true)
		r.refuseUnknown(r.State(), "n1")
		r.Want("acknowledged after the refusal", r.GetsAcks(number), false)

		time.Sleep(rigtest.Expiry + time.Millisecond)
		r.Want("after the rejected expiry", r.StateOf("n1"), member.LoggedIn)
		r.Beats.Received("n1", number, 2)
		r.Want("acknowledged just before its expiry", r.GetsAcks(number), false)
		r.Must(r.expireRefused(r.Ctx))
		r.Want("one expiry time after the refusal", r.StateOf("n1"), member.Expired)
	})
}

func TestRefusal_LeavesAnExpiryInPlaceWhenItEnds(t *testing.T) {
	for _, isBeingExpired := range []bool{false, true} {
		onRig(t, 1, func(r *rig) {
			number := r.Holder("n1")
			r.refuseUnknown(r.State(), "n1")
			if isBeingExpired {
				r.Beats.ForceStopAcks([]uint64{number})
			}
			r.spareUnknown()
			r.Want("gets acknowledgements", r.GetsAcks(number), !isBeingExpired)
		})
	}
}

// A look at the state forgets the sessions that have logged in since it began.
func TestRefusal_CoversASessionThatALookHasMissed(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.Holder("n1")
		r.refuseUnknown(r.State(), "n1")
		refused, other := r.Login("n1"), r.Login("n2")
		r.Beats.Measure(nil, 0)
		r.Want("the refused node", r.GetsAcks(refused), false)
		r.Want("another node", r.GetsAcks(other), true)
	})
}

func TestRefusal_OutlastsARevocableExpiryOnlyIfTheMachineIsAhead(t *testing.T) {
	for name, x := range map[string]struct{ ahead, rebooted, want bool }{
		"unknown":                   {false, false, true},
		"ahead":                     {true, false, false},
		"an earlier boot was ahead": {true, true, true},
	} {
		onRig(t, 1, func(r *rig) {
			number := r.Login("n1", func(req *member.LoginRequest) { req.Flags = member.Unimportant })
			r.Join(number, retained.PolicyLease, 2*rigtest.Expiry)
			r.refuseUnknown(r.State(), "n1")
			if x.ahead {
				r.Must(r.MarkAhead(bootOfN1("earlier boot"), 0))
			}
			r.Apply(state.Expire{Term: r.Number, NodeID: rigtest.N1, Seen: ^uint64(0), Revocable: true})
			r.Must(r.expireRefused(r.Ctx))
			if x.rebooted {
				time.Sleep(rigtest.Expiry + time.Second)
				r.Must(r.checkLogin(r.seen("boot", 0, 0)))
			}
			r.Want(name+": gets acknowledgements", r.GetsAcks(number), x.want)
		})
	}
}

// beforeCommit is a leader that calls a function before it commits a command.
type beforeCommit struct {
	tenure.Leader
	call func()
}

func (l beforeCommit) Do(ctx context.Context, c state.Command) (state.Result, error) {
	l.call()
	return l.Leader.Do(ctx, c)
}

func (r *rig) beforeNextCommit(call func()) {
	leader := r.Term.Leader
	r.Term.Leader = beforeCommit{leader, func() {
		r.Term.Leader = leader
		call()
	}}
}

func TestRefusal_DoesNotExpireTheNextIncarnation(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.Holder("n1")
		r.Holder("n2")
		r.openDoubt()
		r.refuseUnknown(r.State(), "n1")
		r.refuseUnknown(r.State(), "n2")
		time.Sleep(rigtest.Expiry + time.Second)
		r.beforeNextCommit(func() { // while n1 is being expired
			r.Expire("n2")
			r.Acknowledge("n2")
			r.Login("n2", func(req *member.LoginRequest) { req.BootID = "next boot" })
		})
		r.Must(r.expireRefused(r.Ctx))
		r.Want("the refused node", r.StateOf("n1"), member.Expired)
		r.Want("the node that has rebooted", r.StateOf("n2"), member.LoggedIn)
	})
}

func TestRefusal_DoesNotEndBetweenItsVerdictAndTheExpiry(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		number := r.Holder("n1")
		r.Must(r.MarkAhead(bootOfN1("earlier boot"), 0))
		time.Sleep(rigtest.Expiry + time.Second)
		r.beforeNextCommit(func() {
			ctx, cancel := context.WithTimeout(r.Ctx, time.Second)
			defer cancel()
			_, err := r.claimReboot(ctx, bootOfN1("boot"))
			r.Want("the claim", err, context.DeadlineExceeded)
			r.Want("the second look", r.expireRefused(ctx), context.DeadlineExceeded)
			r.Want("acknowledged just before its expiry", r.GetsAcks(number), false)
		})
		r.Must(r.expireRefused(r.Ctx))
		r.Want("state", r.StateOf("n1"), member.Expired)
		r.Want("the next claim", rigtest.First(r.claimReboot(r.Ctx, bootOfN1("boot"))), true)
	})
}

func TestDoubt_AbsentNodeIsSparedIfItComesBeforeTheExpiry(t *testing.T) {
	for _, isServer := range []bool{false, true} {
		for comes, want := range map[bool]member.State{false: member.Expired, true: member.LoggedIn} {
			onRig(t, 1, func(r *rig) {
				r.noteServers()
				if isServer {
					r.Enter("n1")
					r.daemons["n1"] = true
				}
				r.Apply(state.OpenDoubt{Term: r.Number + 1})
				time.Sleep(rigtest.Expiry + time.Second)
				r.beforeNextCommit(func() {
					if comes {
						r.Login("n1")
					}
				})
				r.Must(r.expireForgotten(r.Ctx))
				r.Want("state", r.StateOf("n1"), want)
			})
		}
	}
}

// Its requests are no report of its position.
func TestRefusal_ExpiresANodeThatKeepsCalling(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.Holder("n1")
		r.refuseUnknown(r.State(), "n1")
		time.Sleep(rigtest.Expiry + time.Second)
		r.beforeNextCommit(func() {
			r.Login("n1")
		})
		r.Must(r.expireRefused(r.Ctx))
		r.Want("state", r.StateOf("n1"), member.Expired)
	})
}

func TestReboot_IsNotUndoneByCallsThatOverlapIt(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		number := r.Holder("n1")
		r.Must(r.MarkAhead(bootOfN1("earlier boot"), 0))
		time.Sleep(rigtest.Expiry + time.Second)
		ctx, cancel := context.WithCancel(r.Ctx)
		r.beforeNextCommit(cancel)
		r.Want("a claim whose caller gives up", rigtest.First(r.claimReboot(ctx, bootOfN1("boot"))), true)
		r.Want("a claim that has waited for it", rigtest.First(r.claimReboot(r.Ctx, bootOfN1("boot"))), true)
		r.refuse(r.State(), "n1", sawLoss, 0) // a late call of the earlier boot
		r.Want("acknowledged", r.GetsAcks(number), true)
	})
}

//go:build e2e

package expiry

import (
	"context"
	"testing"
	"time"

	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/retained"
	"lock_gulmd/server/internal/state/view"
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

func TestLastCheck_ServerThatAnswersTheConfirmationIsNotExpired(t *testing.T) {
	for _, answers := range []bool{false, true} {
		onDesk(t, func(r *rig, servers rigtest.LockServers) {
			machine := r.Standbys[0]
			r.Enter(machine)
			servers.Silence(machine)
			r.look()
			time.Sleep(2 * rigtest.Expiry)
			if answers {
				r.Term.Leader = duringConfirmation{r.Term.Leader, func() { servers.Revive(machine) }}
			}
			r.Must(r.expireSuspects(r.Ctx))
			r.Want("logged in", r.StateOf(machine) == member.LoggedIn, answers)
		})
	}
}

func TestLastCheck_RequestOfAnySessionSavesASilentMachine(t *testing.T) {
	for busy := range 2 {
		onRig(t, 1, func(r *rig) {
			all := []uint64{r.leased(time.Hour), r.leased(time.Hour)}
			r.look()
			time.Sleep(2 * rigtest.Expiry)
			late := r.look().suspects[0]
			r.Join(all[busy], retained.PolicyLease, time.Hour)
			r.Must(r.expireSuspect(r.Ctx, &late))
			r.Want("after the request", r.StateOf("n1"), member.LoggedIn)
			r.Must(r.expireSuspects(r.Ctx))
			r.Want("after the next look", r.StateOf("n1"), member.Expired)
			rigtest.OnCommit(r.Rig, func(c state.Command) { r.T.Errorf("%T for a node that is expired already", c) })
			r.watch(time.Second)
		})
	}
}

func TestLease_NoEndIsDueUnlessSomethingWaitsForIt(t *testing.T) {
	for name, fail := range map[string]func(r *rig, number uint64) member.NodeID{
		"expired":           func(r *rig, _ uint64) member.NodeID { return r.Expire("n1") },
		"logged in":         func(*rig, uint64) member.NodeID { return rigtest.N1 },
		"other incarnation": func(r *rig, _ uint64) member.NodeID { r.Expire("n1"); return member.NodeID{Node: "n1", Incarnation: 2} },
		"to be fenced": func(r *rig, number uint64) member.NodeID {
			r.Join(number, retained.PolicyFence, 0)
			return r.Expire("n1")
		},
	} {
		onRig(t, 1, func(r *rig) {
			id := fail(r, r.Join(r.Login("n1"), retained.PolicyLease, rigtest.Expiry))
			time.Sleep(2 * rigtest.Expiry)
			_, left := r.nextLeaseEnd(id)
			r.Want(name+": due", left <= 0, name == "expired")
		})
	}
}

func TestUnreachable_CutMustOutlastTheLongestAllowedSilence(t *testing.T) {
	for name, change := range map[string]func(*partition, *look){
		"settled": func(*partition, *look) {},
		"longer promise": func(_ *partition, l *look) {
			l.count("n3", 0, 2*rigtest.Expiry)
		},
		"short, and no session fails its node": func(p *partition, l *look) {
			l.longest, p.says[0].Silent = 0, rigtest.Expiry-1
			p.report()
		},
	} {
		onRig(t, 1, func(r *rig) {
			p := newPartition(r)
			p.report()
			l := r.look()
			time.Sleep(3 * rigtest.Expiry)
			change(p, l)
			r.addUnreachable(l)
			r.Want(name+": a node is to be fenced", len(l.suspects) > 0, name == "settled")
		})
	}
}

func TestUnreachable_WaitsWhileAYoungerCutChangesTheGroup(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		time.Sleep(rigtest.Expiry)
		members := []view.Member{{Number: 1}, {Number: 2}, {Number: 3}}
		both := [][2]uint32{{1, 2}, {1, 3}}
		for old, want := range map[int]bool{1: false, 2: true} {
			c := &cut{silent: both[:old], doubtful: both, awaited: true, broken: true}
			v := new(look).judge(members, c, rigtest.Expiry)
			r.Want("settled", r.isSettled(&v, c, members, rigtest.Expiry), want)
		}
	})
}

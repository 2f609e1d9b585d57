package voters

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
)

func TestDisks_ChangeFailsUnlessTheStateAcceptsIt(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		present, added := r.State().Disks().Admitted[0], state.Disk{Server: "lk2", Generation: "new"}
		letIn := func(d state.Disk) error { return r.LetIn(r.Ctx, state.Replacement{Disk: d, Operator: "alice"}) }
		l := lineupOf(r.Reader, r.Server)
		r.Want("a disk that replaces itself", errors.Is(letIn(present), gulmerr.ErrWrongState), true)
		r.Want("a disk that was not let in", errors.Is(r.admit(r.Ctx, added), gulmerr.ErrNotPending), true)
		r.Want("the removal of a wanted server", errors.Is(r.remove(r.Ctx, &l, "lk2"), gulmerr.ErrWrongState), true)
		r.Must(letIn(added))
		r.Must(r.admit(r.Ctx, added))

		r.Depose()
		r.Want("a deposed master lets in", letIn(added) == nil, false)
		r.Want("a deposed master admits", r.admit(r.Ctx, added) == nil, false)
	})
}

func TestDisks_NewOneIsNotAdmittedWhileTheOldOneVotes(t *testing.T) {
	onRig(t, 3, func(r *rig) {
		disk := state.Disk{Server: r.Standbys[0], Generation: "new"}
		r.Must(r.LetIn(r.Ctx, state.Replacement{Disk: disk, Operator: "alice"}))
		r.Apply(state.ServerLeft{Server: r.Standbys[1]})
		r.Want("succeeds while the third server is away", r.admit(r.Ctx, disk) == nil, false)
		r.Want("admitted", slices.Contains(r.State().Disks().Admitted, disk), false)
		r.Enter(r.Standbys[1])
		r.Must(r.admit(r.Ctx, disk))
	})
}

// eagerList gives each server its vote at once.
type eagerList struct{ List }

func (eagerList) Add(context.Context, string) error { return nil }

func TestGiveVote_OnlyToAServerThatAnswers(t *testing.T) {
	for contact, want := range map[time.Duration]bool{0: true, -1: false, tenure.ContactLimit: false} {
		l := lineup{peers: []replica.PeerStatus{{Name: "lk2", LastContact: contact}}}
		if err := New(nil, eagerList{}, nil).giveVote(t.Context(), &l, "lk2"); (err == nil) != want {
			t.Errorf("last contact %v: %v", contact, err)
		}
	}
}

// A recovered cluster serves nobody before it has a majority, and the third server may be gone for good.
func TestGiveVote_RecoveredClusterDoesNotWaitForAThirdServer(t *testing.T) {
	for _, recovered := range []bool{false, true} {
		onRig(t, 1, func(r *rig) {
			if recovered {
				r.MakeIncomplete()
			}
			r.list = eagerList{}
			l := lineupOf(r.Reader, r.Server)
			l.servers, l.peers = []string{"lk1", "lk2", "lk3"}, append(l.peers, replica.PeerStatus{Name: "lk2"})
			r.Want("gets a vote", r.giveVote(r.Ctx, &l, "lk2") == nil, recovered)
		})
	}
}

// The replicated log takes the addresses of new servers from the configuration in use.
func TestArrangeServers_FollowsTheConfigurationInEachRound(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		followed := 0
		r.followConfiguration = func(context.Context) { followed++ }
		r.Must(r.ArrangeServers(r.Within(2*stepPeriod + rigtest.Latency)))
		r.Want("rounds", followed, 2)
	})
}

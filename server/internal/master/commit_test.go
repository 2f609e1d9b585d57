package master

import (
	"errors"
	"testing"
	"time"

	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/state"
)

func TestCommit_OutcomeIsUnknownIfTheTermEndsFirst(t *testing.T) {
	onRig(t, 3, func(r *rig) {
		time.AfterFunc(rigtest.Latency/2, r.cancel)
		_, err := r.m.Current().Do(r.T.Context(), state.ContinueRelease{})
		r.Want("unknown", errors.Is(err, gulmerr.ErrUnavailable), true)
	})
}

func TestOffer_ThatIsGivenUpBlocksNoHandover(t *testing.T) {
	onRig(t, 3, func(r *rig) {
		r.Want("succeeds", r.Term.Offer(r.Within(rigtest.Latency/2), r.Standbys[0]) == nil, false)
		r.Must(r.Term.Transfer(r.T.Context()))
	})
}

func TestServers_LogoutIsNotJudgedBetweenTwoTerms(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		taken := r.m.Current()
		logOut := func() error {
			return taken.LogOutServer(r.Ctx, r.Term.Server, func([]string) error { return gulmerr.ErrLastQuorum })
		}
		r.Want("judged during a term", errors.Is(logOut(), gulmerr.ErrLastQuorum), true)
		r.m.serving.Store(nil)
		r.Want("sent to the master afterwards", errors.Is(logOut(), gulmerr.ErrNotMaster), true)
	})
}

// That ends the loops of a failed term, which no longer hears the nodes.
func TestCommit_ProposesNothingForACallerThatHasGivenUp(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		for limit, entries := range map[time.Duration]uint64{0: 0, time.Second: 1} {
			before := r.State().Index()
			r.Want("succeeds", rigtest.Succeeds(r.Term.Do(r.Within(limit), state.ContinueRelease{})), entries > 0)
			r.Want("entries", r.State().Index()-before, entries)
		}
	})
}

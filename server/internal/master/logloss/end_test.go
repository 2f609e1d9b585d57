//go:build e2e

package logloss

import (
	"fmt"
	"testing"
	"time"

	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
)

// shortLogs says that no lock server has an entry that this log lacks.
type shortLogs struct{ Logs }

func (shortLogs) ShownLog(string) (replica.LogEnd, bool) { return replica.LogEnd{Ours: true}, true }

func TestEnded_FollowsEachDoubtOfATerm(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		time.Sleep(rigtest.Expiry + time.Second)
		for _, node := range []string{"n1", "n2"} {
			r.Want("ended without a doubt", isClosed(r.Ended()), true)
			r.Must(r.MarkAhead(state.Machine{Node: node}, 0))
			ended := r.Ended()
			r.Want("ended while "+node+" is ahead", isClosed(ended), false)
			r.Acknowledge(node)
			r.Must(r.look(r.Ctx, r.current()))
			r.Want("ended after its acknowledgement", isClosed(ended), true)
		}
	})
}

func TestEnd_ByTheMissingLogsSparesOnlyRunningNodes(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		running, expired := r.Holder("n1"), r.Holder("n2")
		r.Apply(state.OpenDoubt{Term: r.Number, Absent: []string{"lk2"}})
		r.refuseUnknown(r.State(), "n1")
		r.refuseUnknown(r.State(), "n2")
		r.Expire("n2")
		r.logs = shortLogs{r.logs}
		r.Must(r.look(r.Ctx, r.current()))
		r.Want("open", r.current().Open(), false)
		r.Want("acknowledged", []bool{r.GetsAcks(running), r.GetsAcks(expired)}, []bool{true, false})

		r.Must(r.MarkAhead(bootOfN1("boot"), 0))
		r.refuseUnknown(r.State(), "n1")
		r.spareUnknown()
		r.Want("acknowledged while it is ahead", r.GetsAcks(running), false)
	})
}

// That makes free journals dirty, and revocable expiries final.
func TestEnd_SaysThatEntriesMayBeLost(t *testing.T) {
	for _, leasesOnly := range []bool{false, true} {
		onRig(t, 1, func(r *rig) {
			if leasesOnly {
				r.useLeasesOnly()
			}
			r.openDoubt()
			var end state.CloseDoubt
			beforeNext(r, func(c state.CloseDoubt) error { end = c; return nil })
			r.Want("committed", rigtest.Succeeds(r.closeDoubt(r.Ctx, r.current(), "test")), true)
			r.Want(fmt.Sprint("with leases only: ", leasesOnly), end.MountsLost, true)
		})
	}
}

func TestRecovery_NeedsAMajorityOfTheFormerServers(t *testing.T) {
	for _, joined := range []bool{false, true} {
		onRig(t, 3, func(r *rig) {
			r.State().Doubt().FormerServers = []string{r.Server, r.Standbys[0]}
			if !joined {
				r.Must(r.Replica.Remove(r.Ctx, r.Standbys[0]))
			}
			for range 3 {
				r.noteServers()
				time.Sleep(rigtest.Expiry / 2)
			}
			r.Want("incomplete", r.IsIncomplete(r.State()), !joined)
		})
	}
}

package master

import (
	"fmt"
	"testing"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

func TestServerEntry_TakeoverFollowsFenceServers(t *testing.T) {
	for _, fenceServers := range []bool{false, true} {
		for _, entered := range []bool{false, true} {
			onRig(t, 1, func(r *rig) {
				what := fmt.Sprintf("fence_servers %v, entered before %v", fenceServers, entered)
				r.Enter("lk2")
				if entered {
					r.Enter("lk1")
				}
				r.Config.Lock.FenceServers = fenceServers
				r.Elect()
				r.Want(what+": the master", r.isEntered(), fenceServers)
				r.Want(what+": a standby", r.StateOf("lk2") == member.LoggedIn, fenceServers)

				index := r.State().Index()
				r.Must(r.enterServers())
				r.Must(r.enterWhenAllowed(r.Within(2 * entryPeriod)))
				r.Want(what+": entries afterwards", r.State().Index()-index, uint64(0))
			})
		}
	}
}

func TestServerEntry_MasterCompletesThatOfAStandby(t *testing.T) {
	onRig(t, 3, func(r *rig) {
		asked := state.ServerEntered{Server: r.Standbys[0], BootID: "boot"}
		r.Want("without fence_servers", r.term.Entering(asked, ""), state.ServerEntered{Server: asked.Server, Follows: true})
		r.Config.Lock.FenceServers = true
		want := asked
		want.Number, want.Follows = r.m.Number(asked.Server), true
		r.Want("with it", r.term.Entering(asked, ""), want)
	})
}

package master

import (
	"context"
	"testing"
	"time"

	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/host"
	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

func TestServers_LogoutNeedsAQuorumWithoutTheServer(t *testing.T) {
	rigtest.Departures(t, newRig, func(r *rig, l member.NodeID, may bool) {
		r.Want("logs out", r.m.Current().LogOutServer(r.Ctx, l.Node, func([]string) error { return gulmerr.ErrLastQuorum }) == nil, may)
	})
}

func TestServers_LogoutWaitsForAnotherDeparture(t *testing.T) {
	onRig(t, 3, func(r *rig) {
		l := r.Fail(r.Standbys[0])
		r.WantOneAtATime(func(ctx context.Context) error {
			return r.m.Current().LogOutServer(ctx, l.Node, func([]string) error { return nil })
		})
	})
}

func TestServers_WhoCountsForQuorumDigestAndLevel(t *testing.T) {
	type counts struct{ quorum, digest, level bool }
	for name, tt := range map[string]struct {
		change func(*replica.PeerStatus)
		want   counts
	}{
		"healthy":        {func(*replica.PeerStatus) {}, counts{true, true, true}},
		"no vote":        {func(p *replica.PeerStatus) { p.Voter = false }, counts{false, false, true}},
		"unheard":        {func(p *replica.PeerStatus) { p.LastContact = -1 }, counts{}},
		"doubtful":       {func(p *replica.PeerStatus) { p.Doubtful = true }, counts{false, true, true}},
		"lagging":        {func(p *replica.PeerStatus) { p.MatchIndex, p.Applied = 1, 1 }, counts{true, false, true}},
		"unknown digest": {func(p *replica.PeerStatus) { p.Applied++ }, counts{true, false, true}},
		"older":          {func(p *replica.PeerStatus) { p.Level = 1 }, counts{true, true, false}},
	} {
		peers := []replica.PeerStatus{
			{Name: "lk1", Voter: true, Self: true, Level: 2},
			{Name: "lk2", Voter: true, Level: 2, MatchIndex: 100, Applied: 100},
			{Name: "lk3", Voter: true, Level: 2},
		}
		tt.change(&peers[1])
		c := compareStates(peers, 100, func(index uint64) (uint64, bool) { return 0, index <= 100 })
		got := counts{tenure.QuorumWithout(replica.Status{Peers: peers}, "lk3", nil, tenure.ContactLimit), c.agreed(), rigtest.First(commonLevel(peers)) == 2}
		if got != tt.want {
			t.Errorf("%s: %+v, want %+v", name, got, tt.want)
		}
	}
}

// TestServers_MasterEntersAfterAnUnprovenReboot: it hears itself, so the login of its earlier boot would never expire.
func TestServers_MasterEntersAfterAnUnprovenReboot(t *testing.T) {
	onRig(t, 3, func(r *rig) {
		self := r.m.cfg.Server
		r.Enter(self)
		daemon := r.Login(self)
		r.m.cfg.BootID, r.m.cfg.Hardware = "next", ""
		r.Want("beside a session of the earlier boot", r.mayEnter(), false)
		r.Apply(state.Logout{Session: daemon})
		r.Want("after its end", r.mayEnter(), true)
		r.Must(r.enterSelf())
		r.Want("entered", r.isEntered(), true)
	})
}

func TestReboot_ServerReplacesItsIncarnationLikeANode(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.Holder("lk1")
		r.Config.Lock.FenceServers, r.m.cfg.BootID, r.m.cfg.Hardware = true, "next boot", host.NamedHardware("lk1")
		for _, want := range []uint64{0, 1} {
			entry := r.ownEntry()
			r.Want("the master replaces", entry.Replaces, want)
			entry.Replaces = 1
			r.Want("a standby replaces", r.term.Entering(entry, "").Replaces, want)
			time.Sleep(rigtest.Expiry)
		}
		r.m.cfg.Container = true
		r.Want("a container replaces", r.ownEntry().Replaces, uint64(0))
	})
}

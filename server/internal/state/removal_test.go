package state_test

import (
	"testing"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/reason"
)

func (c *cluster) removal(nodes ...string) state.Configure {
	return state.Configure{Term: c.Term(), Configuration: state.Configuration{
		Version: c.Configuration().Version + 1, Files: []byte("files"), Servers: []string{"s1"}, Removed: nodes,
	}}
}

func TestConfigure_AppliesOnceInItsTerm(t *testing.T) {
	c := newCluster(t, state.Limits{})
	change := c.removal()
	c.must(state.BeginTerm{Term: 2, Server: "s1"})
	c.rejects(change, reason.StaleTerm)
	change.Term = 2
	c.must(change)
	c.rejects(change, reason.WrongState)
}

func TestConfigure_RemovesOnlyUnusedNodes(t *testing.T) {
	c := newCluster(t, state.Limits{})
	c.leaveOrphan("b", false)
	c.rejects(c.removal("b"), reason.InUse)

	c.enter("a")
	c.rejects(c.removal("a"), reason.InUse)
	id := c.expire("a")
	c.rejects(c.removal("a"), reason.InUse)
	c.must(state.FenceStarted{Term: 1, NodeID: id})
	c.fence("a")
	c.rejects(c.removal("a"), reason.InUse)
	c.must(state.FenceReleased{Term: 1, NodeID: id})
	c.must(state.OpenDoubt{Term: 1})
	c.rejects(c.removal("a"), reason.InUse)
	c.must(state.CloseDoubt{Term: 1})
	c.must(c.removal("a"))

	c.restart()
	again := login("a", "boot2", 1)
	c.rejects(again, reason.UnknownNode)
	again.Configuration = 2
	if got := c.must(again).Login.Incarnation; got <= id.Incarnation {
		t.Errorf("incarnation %d is used again", got)
	}
}

func TestDisks_AdmitOnlyWhatWasDecided(t *testing.T) {
	c, disk := newCluster(t, state.Limits{}), state.Disk{Server: "s1", Generation: "new"}
	c.rejects(state.FoundCluster{Cluster: "x"}, reason.StaleTerm)
	c.must(state.FoundCluster{Term: 1, Cluster: "x"})
	c.rejects(state.FoundCluster{Term: 1, Cluster: "y"}, reason.WrongState)
	c.rejects(state.ReplaceDisk{Replacement: state.Replacement{Disk: disk}}, reason.StaleTerm)
	c.must(state.ReplaceDisk{Term: 1, Replacement: state.Replacement{Disk: disk}})
	c.rejects(state.AdmitDisk{Term: 1, Disk: state.Disk{Server: "s1", Generation: "other"}}, reason.NotPending)
	c.must(state.AdmitDisk{Term: 1, Disk: disk})
}

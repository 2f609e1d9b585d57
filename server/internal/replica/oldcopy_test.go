//go:build e2e

package replica

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/internal/replica/link"
)

// TestOldCopy_ElectsNoSecondMaster: the old disk of a removed server, and a server that has been away
// since before, are a majority of the servers that they know.
func TestOldCopy_ElectsNoSecondMaster(t *testing.T) {
	tests := map[string]func(copied, last *Memory) *Memory{
		"copy in another machine":    func(copied, _ *Memory) *Memory { return copied.PutInto(NewMemory()) },
		"copy in its own machine":    (*Memory).PutInto,
		"last disk, another machine": func(_, last *Memory) *Memory { return last.PutInto(NewMemory()) },
		"last disk, its own machine": func(_, last *Memory) *Memory { return last },
	}
	for name, returned := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := doubtCluster(t, 3, nil)
				defer c.close()
				leader := c.leader()
				c.propose(leader, "a")
				c.agree([]string{"a"})
				c.establish()
				removed, away := c.others(leader)[0], c.others(leader)[1]
				copied := removed.disk.Copy()
				c.powerCut(away.name, 0)

				before := c.peers
				c.configure(append(c.peers, Peer{Name: "lk4", RaftAddr: "lk4"})...)
				c.join("lk4")
				c.wire.isolate(removed.name, leader.name, "lk4") // so it is not told
				last := removed.disk.Copy()
				c.dismissBy(leader, removed.name)
				c.stop(removed.name)

				c.returnOldDisk(removed, returned(copied, last), before, away)
				for _, m := range []*member{removed, away} {
					if m.r.Status().Leading {
						t.Errorf("%s leads beside %s", m.name, leader.name)
					}
				}
				c.propose(leader, "b")
				c.stop(removed.name)
				c.wire.heal()
				c.agree([]string{"a", "b"})
			})
		})
	}
}

// returnOldDisk starts a server with an old disk, and one that has been away, for a minute. Both have an old list
// of servers and reach no other server.
func (c *cluster) returnOldDisk(m *member, old *Memory, peers []Peer, away *member) {
	c.t.Helper()
	for _, o := range c.others(nil) {
		c.wire.isolate(m.name, o.name)
		c.wire.isolate(away.name, o.name)
	}
	m.disk = old
	known, now := c.setRoster(Roster{}), c.peers
	c.peers = peers
	c.start(m.name)
	c.start(away.name)
	c.peers = now
	time.Sleep(proctest.Size(30*time.Second, time.Minute))
	c.setRoster(known)
}

// TestOldCopy_LoneServer: an old copy of a disk whose server once was the only one does not start in the
// machine that knows better.
func TestOldCopy_LoneServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		defer c.close()
		c.propose(c.leader(), "a")
		c.establish()
		once := c.members["lk1"]
		copied := once.disk.Copy()
		c.configure(peersAt("lk1", "lk2", "lk3")...)
		c.join("lk2")
		c.join("lk3")
		c.stop("lk1")

		once.disk = copied.PutInto(once.disk)
		if _, err := c.open("lk1"); !errors.Is(err, ErrDamaged) {
			t.Errorf("the old copy starts: %v", err)
		}
		c.propose(c.leader(), "b")
	})
}

// TestOldCopy_NewcomerOfALoneServer: its machine still knows an earlier disk when the power fails. Its list of servers has one voter too,
// but it cannot elect itself.
func TestOldCopy_NewcomerOfALoneServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		defer c.close()
		leader := c.leader()
		c.propose(leader, "a")
		c.establish()
		c.configure(peersAt("lk1", "lk2")...)
		newcomer := c.join("lk2")
		c.establish()
		c.dismissBy(leader, "lk2")
		c.stop("lk2")
		earlier := newcomer.disk.Copy()

		newcomer = c.addWithoutVote(leader, "lk2")
		c.powerCut("lk2", 0)
		newcomer.disk = newcomer.disk.PutInto(earlier)

		c.start("lk2")
		c.propose(leader, "b")
		c.agree([]string{"a", "a", "b"})
	})
}

// TestMovedDisk_NeedsAMajority: after a loss of power a disk that was put into another machine takes part, but
// one more server must confirm who has a vote.
func TestMovedDisk_NeedsAMajority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := doubtCluster(t, 3, nil)
		defer c.close()
		c.propose(c.leader(), "a")
		c.agree([]string{"a"})
		c.establish()
		for _, p := range c.peers {
			c.powerCut(p.Name, 0)
		}
		moved := c.members["lk1"]
		moved.disk = moved.disk.PutInto(NewMemory())

		c.start("lk1")
		c.start("lk2")
		time.Sleep(proctest.Size(30*time.Second, time.Minute))
		if m := c.leader0(); m != nil {
			t.Fatalf("%s leads", m.name)
		}
		c.start("lk3")
		c.propose(c.leader(), "b")
		c.agree([]string{"a", "b"})
		c.awaitTrust()

		// From now on its new machine knows the disk.
		time.Sleep(2 * link.RosterPoll)
		for _, p := range c.peers {
			c.powerCut(p.Name, 0)
		}
		c.start("lk1")
		c.start("lk2")
		c.leader()
	})
}

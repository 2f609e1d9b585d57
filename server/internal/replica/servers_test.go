//go:build e2e

package replica

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/link"
)

// configure gives all running servers another list of servers.
func (c *cluster) configure(peers ...Peer) {
	c.peers = peers
	for _, m := range c.members {
		if m.r != nil {
			m.r.SetServers(peers)
		}
	}
}

// join starts a configured server on an empty disk and lets it in.
func (c *cluster) join(name string) *member {
	c.t.Helper()
	leader := c.leader()
	m := &member{name: name, disk: NewMemory()}
	c.members[name] = m
	c.start(name)
	disk, err := leader.r.ShowDisk(name)
	must(c.t, err)
	c.admit(name, disk.Generation)
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	must(c.t, leader.r.Add(ctx, name))
	return m
}

// dismiss takes a server out of the cluster, as the master does.
func (c *cluster) dismiss(name string) {
	c.t.Helper()
	c.dismissBy(c.leader(), name)
}

func (c *cluster) dismissBy(leader *member, name string) {
	c.t.Helper()
	must(c.t, leader.r.Remove(c.t.Context(), name))
	c.mu.Lock()
	roster := leader.r.registry.Roster()
	roster.Version++
	roster.Disks = maps.Clone(roster.Disks)
	delete(roster.Disks, name)
	c.roster = roster
	c.mu.Unlock()
	must(c.t, leader.r.Dismiss(name))
}

// expectRemoved waits until a server ends because it was removed.
func (m *member) expectRemoved(t *testing.T, limit time.Duration) {
	t.Helper()
	select {
	case err := <-m.fatal:
		if !errors.Is(err, ErrRemoved) {
			t.Errorf("the removed server ends with %v", err)
		}
	case <-time.After(limit):
		t.Error("the removed server goes on")
	}
}

func (c *cluster) voters() []string {
	var names []string
	for _, p := range c.leader().r.Status().Peers {
		if p.Voter {
			names = append(names, p.Name)
		}
	}
	slices.Sort(names)
	return names
}

func peersAt(addresses ...string) []Peer {
	var peers []Peer
	for _, a := range addresses {
		peers = append(peers, Peer{Name: a[:3], RaftAddr: a})
	}
	return peers
}

// TestServers_AddedAndRemoved: a removed server ends and says why. Its disk is refused, also when
// a server of its name is added again.
func TestServers_AddedAndRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		defer c.close()
		c.propose(c.leader(), "a")
		c.establish()
		all := peersAt("lk1", "lk2", "lk3", "lk4", "lk5")
		c.configure(all...)
		c.join("lk4")
		c.join("lk5")
		c.agree([]string{"a"})
		if got := c.voters(); len(got) != 5 {
			t.Fatalf("votes have %q", got)
		}

		leader := c.leader()
		gone := c.others(leader)[0]
		c.configure(slices.DeleteFunc(slices.Clone(all), func(p Peer) bool { return p.Name == gone.name })...)
		c.dismiss(gone.name)
		gone.expectRemoved(t, time.Second)
		c.stop(gone.name)
		c.configure(all...)
		if _, err := c.open(gone.name); !errors.Is(err, ErrRemoved) {
			t.Errorf("the removed server starts again: %v", err)
		}
		gone.r = nil

		old := gone.disk
		again := c.join(gone.name)
		c.propose(c.leader(), "b")
		c.agree([]string{"a", "b"})
		c.stop(again.name)
		again.disk = old
		if _, err := c.open(again.name); !errors.Is(err, ErrRemoved) {
			t.Errorf("the old disk is used again: %v", err)
		}
		again.r = nil
	})
}

// TestServers_RemovedWhileDown: a server that could not be told learns at its next start, from
// any other server, that it was removed.
func TestServers_RemovedWhileDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 4, nil)
		defer c.close()
		c.propose(c.leader(), "a")
		c.establish()
		gone := c.others(c.leader())[0]
		c.kill(gone.name)
		before := c.peers
		c.configure(slices.DeleteFunc(slices.Clone(before), func(p Peer) bool { return p.Name == gone.name })...)
		c.dismiss(gone.name)
		time.Sleep(2 * link.RosterPoll)

		after := c.peers
		c.peers = before
		c.start(gone.name)
		c.peers = after
		gone.expectRemoved(t, 10*time.Second)
		c.stop(gone.name)
	})
}

// TestServers_Moved: a server that is to move takes part at its old address until it is started
// at the new one. Then another server may have the old address.
func TestServers_Moved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, func(cfg *Config) {
			for _, p := range cfg.Servers {
				if p.Name == cfg.Server && p.RaftAddr != p.Name {
					cfg.Stream = cfg.Stream.(*wireLayer).w.listen(p.RaftAddr)
				}
			}
		})
		defer c.close()
		c.propose(c.leader(), "a")
		c.establish()
		moved := c.others(c.leader())[0]
		peers := slices.Clone(c.peers)
		i := slices.IndexFunc(peers, func(p Peer) bool { return p.Name == moved.name })
		peers[i].RaftAddr = moved.name + "-new"
		c.configure(peers...)

		// Its connections end, and it is found again.
		for _, m := range c.others(nil) {
			for _, to := range c.others(m) {
				c.wire.wall(m.name, to.name, nil)
			}
		}
		c.propose(c.leader(), "b")
		c.agree([]string{"a", "b"})

		c.stop(moved.name)
		c.start(moved.name)
		c.propose(c.leader(), "c")
		c.agree([]string{"a", "b", "c"})

		c.configure(append(slices.Clone(peers), Peer{Name: "lk4", RaftAddr: moved.name})...)
		c.join("lk4")
		c.propose(c.leader(), "d")
		c.agree([]string{"a", "b", "c", "d"})
	})
}

// TestServers_LogWithAddresses: logs that were begun by earlier versions have the servers'
// addresses where now their names are.
func TestServers_LogWithAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		defer c.close()
		c.propose(c.leader(), "a")
		c.agree([]string{"a"})
		c.establish()
		for _, p := range c.peers {
			c.stop(p.Name)
			c.members[p.Name].disk.nameServersByAddress()
		}
		for _, p := range c.peers {
			c.start(p.Name)
		}
		m := c.leader()
		c.propose(m, "b")
		must(t, m.r.TransferLeadership(t.Context()))
		c.propose(c.leaderBut(m), "c")
		c.agree([]string{"a", "b", "c"})

		c.configure(append(c.peers, Peer{Name: "lk4", RaftAddr: "lk4"})...)
		c.join("lk4")
		c.agree([]string{"a", "b", "c"})
	})
}

// nameServersByAddress rewrites the log as earlier versions wrote it.
func (m *Memory) nameServersByAddress() {
	for i, l := range m.data.Logs {
		if l.Type != raft.LogConfiguration {
			continue
		}
		servers := raft.DecodeConfiguration(l.Data)
		for at, s := range servers.Servers {
			servers.Servers[at].Address = raft.ServerAddress("10.0.0." + string(s.ID[2:]) + ":40041")
		}
		l.Data = raft.EncodeConfiguration(servers)
		m.data.Logs[i] = l
	}
}

// TestServers_LoneVoterInDoubt: a server that alone has a vote opens a doubt after a loss of
// power, although others are configured already.
func TestServers_LoneVoterInDoubt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		opened := false
		c := newCluster(t, 1, func(cfg *Config) {
			cfg.DoubtCommand = func(uint64, []string) []byte {
				opened = true
				return []byte("doubt")
			}
		})
		defer c.close()
		c.propose(c.leader(), "a")
		c.establish()
		c.configure(peersAt("lk1", "lk2", "lk3")...)
		c.powerCut("lk1", 1)
		c.start("lk1")
		c.peers = c.peers[:1]
		c.leader()
		if !opened {
			t.Error("no doubt was opened")
		}
	})
}

// addWithoutVote returns a new server that has the log, but no vote.
func (c *cluster) addWithoutVote(leader *member, name string) *member {
	c.propose(leader, "a")
	c.establish()
	c.configure(peersAt(append(c.voters(), name)...)...)
	c.members[name] = &member{name: name, disk: NewMemory()}
	c.start(name)
	disk, err := leader.r.ShowDisk(name)
	must(c.t, err)
	c.admit(name, disk.Generation)
	must(c.t, leader.r.raft.AddNonvoter(raft.ServerID(name), raft.ServerAddress(name), 0, 0).Error())
	time.Sleep(10 * time.Second)
	if got, want := c.members[name].r.Status().Term, leader.r.Status().Term; got != want {
		c.t.Fatalf("the new server is in term %d, and the leader in %d", got, want)
	}
	return c.members[name]
}

// TestServers_NewcomerOfALoneVoterLosesPower: its list of servers has one voter too, but its term must not jump.
func TestServers_NewcomerOfALoneVoterLosesPower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		defer c.close()
		leader := c.leader()
		c.addWithoutVote(leader, "lk2")
		term := leader.r.Status().Term

		c.powerCut("lk2", 0)
		c.start("lk2")
		time.Sleep(10 * time.Second)
		if s := leader.r.Status(); !s.Leading || s.Term != term {
			t.Errorf("the leader of term %d is in term %d, and leads: %t", term, s.Term, s.Leading)
		}
	})
}

// TestServers_NewerTermWithoutVote: no election tells the voters of that term, so the leader must take it from an answer.
func TestServers_NewerTermWithoutVote(t *testing.T) {
	for _, voters := range []int{1, 3} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, voters, nil)
			defer c.close()
			newcomer := c.addWithoutVote(c.leader(), "lk4")
			ahead := newcomer.r.Status().Term + 1_000_000
			newcomer.r.transport.Ask(raft.RPC{Command: &raft.RequestVoteRequest{
				RPCHeader: newcomer.r.transport.Header(), Term: ahead, LeadershipTransfer: true,
			}})

			time.Sleep(20 * time.Second)
			leader := c.leader()
			term := leader.r.Status().Term
			c.propose(leader, "b")
			time.Sleep(10 * time.Second)
			if s := leader.r.Status(); !s.Leading || s.Term != term || term < ahead {
				t.Errorf("%d voters: the leader of term %d is in term %d, and leads: %t; the new server was in %d", voters, term, s.Term, s.Leading, ahead)
			}
			c.agree([]string{"a", "b"})
		})
	}
}

// TestServers_NewerTermOfADistantVoter: the two others complete each election before its answer arrives.
func TestServers_NewerTermOfADistantVoter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var distant atomic.Value
		c := newCluster(t, 3, func(cfg *Config) {
			cfg.hooks.send = func(to string, _ any) error {
				if name := distant.Load(); name == to || name == cfg.Server {
					time.Sleep(30 * time.Millisecond)
				}
				return nil
			}
		})
		defer c.close()
		leader := c.leader()
		c.establish()
		far := c.others(leader)[0]
		distant.Store(far.name)
		c.stop(far.name)
		c.propose(leader, "a") // so that it cannot be elected itself
		c.wire.isolate(far.name, "lk1", "lk2", "lk3")
		c.start(far.name)
		ahead := leader.r.Status().Term + 1_000_000
		far.r.transport.RaiseTerm(ahead)
		c.wire.heal()

		time.Sleep(20 * time.Second)
		if term := c.leader().r.Status().Term; term < ahead {
			t.Errorf("the leader is in term %d, and the distant server in %d", term, ahead)
		}
		c.agree([]string{"a"})
	})
}

// TestServers_AwayDuringChanges: a server that was away while others came and went is enough to
// elect a master, with one of those that it does not know.
func TestServers_AwayDuringChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		defer c.close()
		leader := c.leader()
		c.propose(leader, "a")
		c.agree([]string{"a"})
		c.establish()
		gone, away := c.others(leader)[0], c.others(leader)[1]
		c.kill(away.name)
		c.configure(append(c.peers, Peer{Name: "lk4", RaftAddr: "lk4"})...)
		c.join("lk4")
		c.dismiss(gone.name)
		gone.expectRemoved(t, time.Second)
		c.stop(gone.name)
		c.propose(leader, "b")
		c.agree([]string{"a", "b"})

		c.kill(leader.name)
		c.start(away.name)
		c.propose(c.leader(), "c")
		c.agree([]string{"a", "b", "c"})
	})
}

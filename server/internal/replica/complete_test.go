//go:build e2e

package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/link"
)

// blackout cuts the power of all servers that run, and starts the given ones.
func (c *cluster) blackout(back ...*member) {
	for _, m := range c.others(nil) {
		c.wire.isolate(m.name, "lk1", "lk2", "lk3", "lk4", "lk5")
	}
	for _, m := range c.others(nil) {
		c.powerCut(m.name, 0)
	}
	c.wire.heal()
	for _, m := range back {
		c.start(m.name)
	}
}

// The worst case within the fault model: a bare majority has an entry, one of them stays off, and another has forgotten it.
func TestPowerCut_OneOfFourOrFiveStaysOff(t *testing.T) {
	for _, size := range []struct{ founded, servers int }{{4, 4}, {5, 5}, {3, 4}, {5, 4}} {
		t.Run(fmt.Sprintf("%+v", size), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := doubtCluster(t, size.founded, nil)
				defer c.close()
				c.establish()
				if size.founded < size.servers {
					c.configure(append(c.peers, Peer{Name: "lk4", RaftAddr: "lk4"})...)
					c.join("lk4")
				}
				if size.founded > size.servers {
					removed := c.others(c.leader())[0].name
					c.dismiss(removed)
					c.stop(removed)
				}
				time.Sleep(2 * link.RosterPoll)

				off := c.leader()
				rest := c.others(off)
				for _, m := range rest[2:] {
					c.wire.isolate(m.name, off.name)
				}
				c.propose(off, "grant")
				c.blackout()
				rest[0].disk.ForgetEnd(1)
				for _, m := range rest {
					c.start(m.name)
				}

				began := time.Now()
				if c.leader(); time.Since(began) >= DefaultExpiry {
					t.Errorf("the election has taken %v", time.Since(began))
				}
				c.agree([]string{"grant"})
			})
		})
	}
}

// A leader changes three servers to four or to two, but only its own disk learns of that. The other two commit an entry,
// which one of them forgets. So the majority of the former leader has only one disk that had the entry, and must open a doubt.
func TestPowerCut_UncommittedChangeOfServersOpensDoubt(t *testing.T) {
	for _, grows := range []bool{true, false} {
		t.Run(fmt.Sprint("grows ", grows), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := doubtCluster(t, 3, nil)
				defer c.close()
				c.establish()
				old := c.leader()
				forgetful, off := c.others(old)[0], c.others(old)[1]
				back := []*member{old, forgetful}
				change := func(ctx context.Context) error { return old.r.Remove(ctx, off.name) }
				if grows {
					back = append(back, c.feedNew(old, "lk4"))
					change = func(ctx context.Context) error { return old.r.Add(ctx, "lk4") }
				}
				time.Sleep(2 * link.RosterPoll)

				before := forgetful.disk.Copy()
				c.wire.isolate(old.name, forgetful.name, off.name)
				c.wire.isolate("lk4", forgetful.name, off.name)
				if change(t.Context()) == nil {
					t.Fatal("the change is committed")
				}
				c.propose(c.leaderBut(old), "grant")
				c.blackout()
				forgetful.disk.Revert(PartLog, before)
				forgetful.disk.Revert(PartVote, before)
				for _, m := range back {
					c.start(m.name)
				}

				if m := c.leader(); slices.Contains(m.tape.got(), "grant") || !m.tape.inDoubt() {
					t.Errorf("%s leads with %q, want a doubt in place of the grant", m.name, m.tape.got())
				}
			})
		})
	}
}

// A grant has reached one follower of three when the leader begins a change of the servers, which reaches none of them. By the
// new list the grant would be committed. That follower then forgets it, and the leader stays off.
func TestPowerCut_ChangeOfServersCommitsNoEarlierEntry(t *testing.T) {
	for _, grows := range []bool{true, false} {
		t.Run(fmt.Sprint("grows ", grows), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var witness atomic.Pointer[string]
				c := doubtCluster(t, 4, func(cfg *Config) { cfg.hooks.send = commandsOnlyTo(&witness) })
				defer c.close()
				c.establish()
				off := c.leader()
				rest, r := c.others(off), off.r
				change := func() error { return r.Remove(t.Context(), rest[2].name) }
				if grows {
					c.feedNew(off, "lk5")
					change = func() error { return r.Add(t.Context(), "lk5") }
				}
				time.Sleep(3*time.Second + 2*link.RosterPoll)

				witness.Store(&rest[0].name)
				grant, err := r.Propose([]byte("grant"))
				must(t, err)
				time.Sleep(50 * time.Millisecond)
				changed := make(chan error, 1)
				go func() { changed <- change() }()
				ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
				defer cancel()
				_, _, err = grant.Wait(ctx)
				c.blackout()
				witness.Store(nil)
				rest[0].disk.ForgetEnd(1)
				for _, m := range rest {
					c.start(m.name)
				}

				m := c.leader()
				c.propose(m, "second grant")
				if got := m.tape.got(); err == nil && !slices.Contains(got, "grant") && !m.tape.inDoubt() {
					t.Errorf("the grant was acknowledged, but %s leads with %q and no doubt", m.name, got)
				}
				if <-changed == nil {
					t.Error("the change is committed")
				}
			})
		})
	}
}

// commandsOnlyTo loses entries once a witness is set: that one gets only commands, and lk5 gets everything.
func commandsOnlyTo(witness *atomic.Pointer[string]) func(to string, rpc any) error {
	return func(to string, rpc any) error {
		request, ok := rpc.(*raft.AppendEntriesRequest)
		w := witness.Load()
		if !ok || w == nil || to == "lk5" {
			return nil
		}
		if slices.ContainsFunc(request.Entries, func(e *raft.Log) bool { return to != *w || e.Type == raft.LogConfiguration }) {
			return errors.New("lost")
		}
		return nil
	}
}

// A change waits for an earlier command, and a later command for the change. Both follow when the network heals, and both fail
// when the leader loses its lease.
func TestChangeOfServers_WaitEnds(t *testing.T) {
	for _, heals := range []bool{true, false} {
		t.Run(fmt.Sprint("heals ", heals), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := doubtCluster(t, 4, nil)
				defer c.close()
				c.establish()
				leader := c.leader()
				r, rest := leader.r, c.others(leader)
				c.wire.isolate(leader.name, rest[1].name, rest[2].name)
				_, err := r.Propose([]byte("earlier"))
				must(t, err)
				synctest.Wait()
				end := r.raft.LastIndex()
				changed := make(chan error, 1)
				go func() { changed <- r.Remove(t.Context(), rest[2].name) }()
				synctest.Wait()
				later, err := r.Propose([]byte("later"))
				must(t, err)
				if time.Sleep(50 * time.Millisecond); r.raft.LastIndex() != end {
					t.Errorf("the log has grown from %d to %d entries", end, r.raft.LastIndex())
				}
				if heals {
					c.wire.heal()
				}
				_, _, err = later.Wait(t.Context())
				if changeErr := <-changed; heals != (err == nil) || heals != (changeErr == nil) {
					t.Errorf("the change: %v; the later command: %v", changeErr, err)
				}
			})
		})
	}
}

// A master of level 4 does not wait, so three of four open a doubt while the cluster admits one. The machine does not know its
// level at the election, since it has not applied the log yet.
func TestPowerCut_ThreeOfFourNeedLevel5(t *testing.T) {
	for _, level := range []uint32{4, 5} {
		t.Run(fmt.Sprint("level ", level), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var applied atomic.Uint32
				c := doubtCluster(t, 4, func(cfg *Config) {
					cfg.Level = 5
					cfg.CheckLevel = func(known uint32) error {
						if known < applied.Load() {
							return errors.New("too old")
						}
						return nil
					}
				})
				defer c.close()
				c.establish()
				time.Sleep(2 * link.RosterPoll)
				applied.Store(level)
				time.Sleep(2 * link.RosterPoll)
				applied.Store(0)
				c.blackout(c.others(c.leader())...)

				m := c.leader()
				c.propose(m, "grant")
				if m.tape.inDoubt() != (level == 4) {
					t.Errorf("%s leads with %q", m.name, m.tape.got())
				}
			})
		})
	}
}

// feedNew adds a server without a vote.
func (c *cluster) feedNew(leader *member, name string) *member {
	c.configure(append(c.peers, Peer{Name: name, RaftAddr: name})...)
	m := &member{name: name, disk: NewMemory()}
	c.members[m.name] = m
	c.start(m.name)
	disk, err := leader.r.ShowDisk(m.name)
	must(c.t, err)
	c.admit(m.name, disk.Generation)
	must(c.t, leader.r.Feed(c.t.Context(), m.name))
	return m
}

package replica

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"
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
					c.configure(append(c.peers, Peer{"lk4", "lk4"})...)
					c.join("lk4")
				}
				if size.founded > size.servers {
					removed := c.others(c.leader())[0].name
					c.dismiss(removed)
					c.stop(removed)
				}
				time.Sleep(2 * rosterPoll)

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
					back = append(back, c.feedFourth(old))
					change = func(ctx context.Context) error { return old.r.Add(ctx, "lk4") }
				}
				time.Sleep(2 * rosterPoll)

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

// feedFourth adds lk4 without a vote.
func (c *cluster) feedFourth(leader *member) *member {
	c.configure(append(c.peers, Peer{"lk4", "lk4"})...)
	m := &member{name: "lk4", disk: NewMemory()}
	c.members[m.name] = m
	c.start(m.name)
	disk, err := leader.r.ShowDisk(m.name)
	must(c.t, err)
	c.admit(m.name, disk.Generation)
	must(c.t, leader.r.Feed(c.t.Context(), m.name))
	return m
}

//go:build e2e

package replica

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/server/internal/replica/memstore"
)

// loseEntries makes the cluster forget n commands that lag has applied: third is cut off while they are committed, and
// the leader's disk goes back to the time before. The two go on in doubt while lag is cut off. meanwhile is called
// when lag has applied the commands.
func (c *lagging) loseEntries(n int, meanwhile func()) {
	c.t.Helper()
	c.agree(c.want)
	time.Sleep(3 * time.Second) // snapshots that are due
	old, known := c.lead.disk.Copy(), slices.Clone(c.want)
	c.crash(c.third.name)
	for i := range n {
		c.propose(c.lead, fmt.Sprint("lost", i))
	}
	c.agree(c.lead.tape.got())
	meanwhile()

	c.isolate(c.lag)
	c.cutPower(c.lead.name)
	c.lead.disk.Revert(PartLog, old)
	c.lead.disk.Revert(PartSnapshots, old)
	c.start(c.lead.name)
	c.start(c.third.name)
	c.lead = c.leaderBut(c.lag)
	c.want = append(known, opened+fmt.Sprint([]string{c.lag.name}))
}

func (c *lagging) closeDoubt() {
	c.propose(c.lead, closed)
	c.want = append(c.want, closed)
}

func (c *lagging) snapshotAt(m *member) { must(c.t, m.r.raft.Snapshot().Error()) }

// restartsOnce checks that lag ends and asks for a restart, and starts it.
func (c *lagging) restartsOnce() {
	c.t.Helper()
	if err := c.ended(c.lag); errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), "start it again") {
		c.t.Fatalf("%s ended with: %v", c.lag.name, err)
	}
	c.start(c.lag.name)
}

// keepsItsFiles checks that lag ends with a remedy, at each start, and removes nothing.
func (c *lagging) keepsItsFiles() {
	c.t.Helper()
	held := func() string {
		names, err := memstore.Snapshots{Stores: c.lag.disk.data}.Names()
		return fmt.Sprint(c.lag.disk.data.First, c.lag.disk.data.Last, names, err)
	}
	before := held()
	c.wire.heal()
	for try := range 2 {
		if try > 0 {
			c.start(c.lag.name)
		}
		if err := c.ended(c.lag); !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), "server replace "+c.lag.name) {
			c.t.Fatalf("%s ended with: %v", c.lag.name, err)
		}
		if after := held(); after != before {
			c.t.Fatalf("the disk held %s, now %s", before, after)
		}
	}
}

func TestLostEntries_AreReplacedByASnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLagging(t, inMemory)
		defer c.close()
		c.loseEntries(30, func() { c.snapshotAt(c.lag) })
		c.outrun()
		c.wire.heal()
		c.closeDoubt()
		c.caughtUp()
	})
}

// raft still takes the end of the removed log for its own, and would ask for the snapshot again and again.
func TestLostEntries_ReachBeyondTheSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLagging(t, inMemory)
		defer c.close()
		c.loseEntries(2*logCache, func() { c.snapshotAt(c.lag) })
		c.outrun()
		c.wire.heal()
		c.restartsOnce()
		c.closeDoubt()
		c.caughtUp()
	})
}

func TestLostEntries_SnapshotIsRebuiltFromTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLagging(t, inMemory)
		defer c.close()
		c.commit(30)
		c.agree(c.want)
		c.snapshotAt(c.lag)
		c.loseEntries(3, func() { c.snapshotAt(c.lag) })
		c.wire.heal()
		c.restartsOnce()
		c.closeDoubt()
		c.caughtUp()
	})
}

// Without the snapshot that holds lost entries the disk would be of no use. It is left as it is, and a snapshot of the
// new leader repairs it.
func TestLostEntries_OnlySnapshotIsKept(t *testing.T) {
	for name, test := range map[string]struct{ before, lost int }{
		"the log reaches back to the loss":   {10, 10},
		"the leader sends an older snapshot": {40, 40},
		"the leader sends its first entry":   {0, 40},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newLagging(t, inMemory)
				defer c.close()
				c.commit(test.before)
				c.loseEntries(test.lost, func() { c.snapshotAt(c.lag) })
				c.keepsItsFiles()

				c.outrun()
				c.start(c.lag.name)
				c.closeDoubt()
				c.caughtUp()
			})
		})
	}
}

// raft would put the leader's entries into the empty log, and go on with the state of the lost ones.
func TestLostEntries_InASnapshotWithoutALog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLagging(t, inMemory)
		defer c.close()
		older := map[*member]*Memory{c.lead: c.lead.disk.Copy(), c.third: c.third.disk.Copy()}
		c.crash(c.lag.name)
		c.outrun()
		c.snapshotAt(c.lead)
		c.start(c.lag.name)
		c.agree(c.want)
		c.crash(c.lag.name)
		if n := c.lag.disk.Len(); n > 0 {
			t.Fatalf("the log has %d entries", n)
		}

		for m, disk := range older {
			c.cutPower(m.name)
			m.disk.Revert(PartLog, disk)
			m.disk.Revert(PartSnapshots, disk)
		}
		c.start(c.lead.name)
		c.start(c.third.name)
		c.leader()
		c.start(c.lag.name)
		c.keepsItsFiles()
	})
}

// The log of an absent server proves that a doubt is needless, also where the leader's log no longer reaches back to it.
func TestShownLog_OfALaggingStandby(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLagging(t, inMemory)
		defer c.close()
		last := c.lag.r.Status().LastIndex
		c.crash(c.lag.name)
		c.outrun()
		c.cutPower(c.lead.name)
		c.cutPower(c.third.name)
		c.start(c.lead.name)
		c.start(c.third.name)
		c.lead = c.leader()
		c.start(c.lag.name)
		c.agree(c.lead.tape.got())
		if end, ok := c.lead.r.ShownLog(c.lag.name); !ok || !end.Ours || end.Index != last {
			t.Errorf("%s, whose log ended at %d, showed %+v, %v", c.lag.name, last, end, ok)
		}
	})
}

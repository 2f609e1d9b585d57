package replica

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/server/internal/replica/election"
	"lock_gulmd/server/internal/replica/storage"
)

// opened is the command that opens a doubt in these tests, closed the one that ends it.
const opened, closed = "doubt opened", "doubt closed"

// inDoubt reports whether the machine's newest doubt is open.
func (m *tape) inDoubt() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	open := false
	for _, e := range m.entries {
		open = open && e != closed || strings.HasPrefix(e, opened)
	}
	return open
}

// doubtCluster has machines that know what a doubt is.
func doubtCluster(t *testing.T, n int, tune func(*Config)) *cluster {
	t.Helper()
	c := &cluster{t: t, wire: newWire(), members: map[string]*member{}}
	c.tune = func(cfg *Config) {
		cfg.DoubtCommand = func(_ uint64, absent []string) []byte { return fmt.Append(nil, opened, absent) }
		m := c.members[cfg.Server]
		cfg.DelayWrites(func() time.Duration { return time.Duration(m.syncTime.Load()) })
		if tune != nil {
			tune(cfg)
		}
	}
	c.found(n)
	return c
}

// powerCut ends a server's machine; its disk loses the newest n entries.
func (c *cluster) powerCut(name string, n int) {
	c.t.Helper()
	m := c.members[name]
	disk := m.disk.PowerCut()
	c.kill(name)
	disk.ForgetEnd(n)
	m.disk = disk
}

// awaitTrust waits until no live server is doubtful.
func (c *cluster) awaitTrust() {
	c.t.Helper()
	for range 3000 {
		ok := true
		for _, m := range c.members {
			ok = ok && (m.r == nil || !m.r.Status().Doubtful)
		}
		if ok {
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
	for _, p := range c.peers {
		if m := c.members[p.Name]; m.r != nil {
			c.t.Errorf("%s is doubtful: %q", p.Name, m.r.Status().DoubtReason)
		}
	}
	c.t.FailNow()
}

// lostGrant builds the order of events in which two nodes once held one exclusive lock:
// a command is committed by two servers of three while the third is cut off, both lose
// power, and the disk of one of them forgets it. It returns the one that is still down,
// and the two that run.
func lostGrant(t *testing.T, c *cluster) (away *member, here []*member) {
	t.Helper()
	m := c.leader()
	c.propose(m, "before")
	c.agree([]string{"before"})
	c.awaitTrust()

	witness, cut := c.others(m)[0], c.others(m)[1]
	c.wire.isolate(cut.name, "lk1", "lk2", "lk3")
	c.propose(m, "grant")
	time.Sleep(time.Second)
	c.powerCut(m.name, 0)
	c.powerCut(witness.name, 1)
	c.wire.heal()
	c.start(witness.name)
	return m, []*member{witness, cut}
}

func TestPowerCut_ForgottenEntryOpensDoubt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := doubtCluster(t, 3, nil)
		defer c.close()
		away, here := lostGrant(t, c)

		time.Sleep(DefaultExpiry - time.Second)
		if m := c.leader0(); m != nil {
			t.Fatalf("%s leads before the holder's trust in its lock has ended", m.name)
		}
		s := here[0].r.Status()
		if !s.Doubtful || !slices.Equal(s.Awaited, []string{away.name}) || s.AwaitedUntil.IsZero() {
			t.Errorf("status while waiting: %+v", s)
		}

		m := c.leader()
		want := []string{"before", opened + fmt.Sprint([]string{away.name})}
		c.agree(want)
		c.awaitTrust()
		if term := m.r.Status().Term; term < election.DoubtJump {
			t.Errorf("term %d may have been won with a forgotten vote", term)
		}

		c.start(away.name)
		c.agree(want)
		end, ok := c.leader().r.ShownLog(away.name)
		if !ok || end.Ours {
			t.Errorf("%s showed %+v, %v; it had the lost entry", away.name, end, ok)
		}
		c.propose(c.leader(), closed)
		c.awaitTrust()
	})
}

// The fault that the rules for doubtful servers guard against: raft alone elects a master
// that does not know of a committed grant, and nothing says so.
func TestPowerCut_ForgottenEntryUnnoticedWithoutDoubt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := doubtCluster(t, 3, func(cfg *Config) { cfg.hooks.noDoubt = true })
		defer c.close()
		lostGrant(t, c)
		time.Sleep(DefaultExpiry - time.Second)
		if c.leader0() == nil {
			t.Fatal("the fault did not show without the guard")
		}
		c.propose(c.leader(), "second grant")
		c.agree([]string{"before", "second grant"})
	})
}

func TestPowerCut_ForgottenEntryIsKeptByAll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := doubtCluster(t, 3, nil)
		defer c.close()
		away, _ := lostGrant(t, c)
		time.Sleep(3 * time.Second)
		c.start(away.name)
		c.propose(c.leader(), "after")
		c.agree([]string{"before", "grant", "after"})
		c.awaitTrust()
	})
}

// A server that has forgotten its vote for a new leader must not help the old one, which
// does not know yet that it was replaced.
func TestPowerCut_ForgottenVoteHelpsNoOldLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := doubtCluster(t, 3, patient)
		defer c.close()
		old := c.members["lk1"]
		for c.leader() != old {
			must(t, c.leader().r.TransferLeadership(t.Context()))
			time.Sleep(3 * time.Second)
		}
		c.propose(old, "before")
		c.agree([]string{"before"})
		term := old.r.Status().Term

		c.wire.isolate("lk1", "lk2", "lk3")
		time.Sleep(10 * time.Second)
		next := c.leaderBut(old)
		c.propose(next, "grant")
		voter := c.members["lk2"]
		if next == voter {
			voter = c.members["lk3"]
		}

		end := old.disk.data.Last
		c.powerCut(voter.name, int(voter.disk.data.Last-end))
		voter.disk.data.Stable[storage.TermKey] = fmt.Append(nil, term)
		delete(voter.disk.data.Stable, storage.VoteTermKey)
		delete(voter.disk.data.Stable, storage.VoteKey)
		c.wire.isolate(next.name, "lk1", "lk2", "lk3")
		c.wire.rejoin(old.name, voter.name)
		c.start(voter.name)

		if !old.r.Status().Leading {
			t.Fatal("the old leader has noticed")
		}
		f, err := old.r.Propose([]byte("second grant"))
		must(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		if _, _, err := f.Wait(ctx); err == nil {
			t.Errorf("%s has committed a command in term %d, %s one in term %d", old.name, term, next.name, next.r.Status().Term)
		}
	})
}

// Servers that were stopped cleanly, and then lost their power, need neither the third one
// nor a doubt.
func TestPowerCut_AfterACleanStopCostsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		defer c.close()
		c.propose(c.leader(), "a")
		c.agree([]string{"a"})
		for _, p := range c.peers {
			c.stop(p.Name)
			c.members[p.Name].disk = c.members[p.Name].disk.PowerCut()
		}

		start := time.Now()
		c.start("lk1")
		c.start("lk2")
		c.propose(c.leader(), "b")
		if d := time.Since(start); d > 5*time.Second {
			t.Errorf("two servers serve after %v", d)
		}
		for _, name := range []string{"lk1", "lk2"} {
			if s := c.members[name].r.Status(); s.Doubtful {
				t.Errorf("%s is doubtful: %s", name, s.DoubtReason)
			}
		}

		// The mark is proof for one start only.
		c.kill("lk1")
		c.members["lk1"].disk = c.members["lk1"].disk.PowerCut()
		c.start("lk1")
		if !c.members["lk1"].r.Status().Doubtful {
			t.Error("a mark of a clean stop was used twice")
		}
	})
}

package replica

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/server/internal/replica/succession"
)

// TestTransfer_TargetOutOfReach: a server that does not take the leadership over costs a pause, and
// nothing else. raft's own hand-over can leave a leader that refuses all commands (raft issue 696).
func TestTransfer_TargetOutOfReach(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		defer c.close()
		m := c.leader()
		gone, other := c.others(m)[0], c.others(m)[1]
		c.propose(m, "a")
		time.Sleep(100 * time.Millisecond)

		c.wire.isolate(gone.name, m.name) // it is still believed to answer
		if err := m.r.TransferLeadership(t.Context(), other.name); err == nil || errors.Is(err, ErrTransferRefused) {
			t.Errorf("hand-over to a server out of reach: %v", err)
		}
		c.propose(m, "b")
		if err := m.r.TransferLeadership(t.Context()); !errors.Is(err, ErrTransferRefused) {
			t.Errorf("second hand-over at once: %v", err)
		}
		time.Sleep(succession.TransferPause)
		must(t, m.r.TransferLeadership(t.Context()))
		c.propose(c.leaderBut(m), "c")
		c.wire.heal()
		c.agree([]string{"a", "b", "c"})
	})
}

// TestTransfer_CommandsWait: commands that are proposed while the leadership is handed over are either
// committed once or were never taken.
func TestTransfer_CommandsWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		defer c.close()
		m := c.leader()
		var want []string
		over := make(chan error, 1)
		for i := range 200 {
			if i == 50 {
				go func() { over <- m.r.TransferLeadership(t.Context()) }()
			}
			name := string(rune('a' + i))
			f, err := m.r.Propose([]byte(name))
			if err == nil {
				_, _, err = f.Wait(t.Context())
			}
			if err == nil {
				want = append(want, name)
			} else if !errors.Is(err, ErrNotLeader) {
				t.Fatalf("command %d: %v", i, err)
			}
		}
		must(t, <-over)
		if len(want) < 50 || len(want) == 200 {
			t.Errorf("%d of 200 commands were taken", len(want))
		}
		name := "last"
		c.propose(c.leaderBut(m), name)
		c.agree(append(slices.Clone(want), name))
	})
}

func TestTransfer_LogDoesNotGrowUntilItEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		defer c.close()
		m := c.leader()
		c.propose(m, "before")
		time.Sleep(time.Second)
		end, err := m.r.succession.Handover.Transfer.Begin(c.others(m)[0].name, succession.TransferPause)
		must(t, err)
		last := m.r.Status().LastIndex
		f, err := m.r.Propose([]byte("during"))
		must(t, err)
		time.Sleep(100 * time.Millisecond)
		if now := m.r.Status().LastIndex; now != last {
			t.Errorf("the log grew from %d to %d during the handover", last, now)
		}
		end(errors.New("no successor"))
		_, _, err = f.Wait(t.Context())
		must(t, err)
		c.agree([]string{"before", "during"})
	})
}

func TestTransfer_FollowerHasNothingToHandOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		defer c.close()
		m := c.leader()
		c.propose(m, "a")
		time.Sleep(time.Second)
		must(t, m.r.TransferLeadership(context.Background()))
		c.propose(c.leaderBut(m), "b")
		if err := m.r.TransferLeadership(context.Background()); !errors.Is(err, ErrNotLeader) {
			t.Errorf("a follower handed over: %v", err)
		}
	})
}

// TestTransfer_NeedsServerInContact: leadership goes only to a server that has just answered.
func TestTransfer_NeedsServerInContact(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		defer c.close()
		m := c.leader()
		synctest.Wait() // the slower standby's answer would count as contact
		for _, o := range c.others(m) {
			m.r.transport.Forget(o.name)
		}
		if err := m.r.TransferLeadership(context.Background()); !errors.Is(err, ErrTransferRefused) {
			t.Errorf("hand-over to servers not heard from: %v", err)
		}
		c.propose(m, "a")
	})
}

func TestTransferNeedsACaughtUpVoter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		defer c.close()
		m := c.leader()
		gone := c.others(m)[0]
		c.kill(gone.name)
		c.propose(m, "a")
		time.Sleep(5 * time.Second)
		must(t, m.r.TransferLeadership(context.Background()))
		if n := c.leader(); n == m || n == gone {
			t.Errorf("leadership went to %s", n.name)
		}
	})
}

// leader0 returns the server that leads now, or nil; unlike leader it writes nothing.
func (c *cluster) leader0() *member {
	var best *member
	for _, p := range c.peers {
		m := c.members[p.Name]
		if m.r != nil && m.r.Status().Leading && (best == nil || m.r.Status().Term > best.r.Status().Term) {
			best = m
		}
	}
	return best
}

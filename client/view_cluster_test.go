//go:build e2e

package client_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/machine"
	"lock_gulmd/server/gulmtest"
)

// station is a member of a lockspace that does what a file system would: it works between two views.
type station struct {
	t    *testing.T
	ls   *client.Lockspace
	jid  int
	held bool // it does not confirm that it has stopped

	mu    sync.Mutex
	seen  []string
	ready chan machine.View // the newest view that became ready
}

// enter makes a process of a node a member.
func enter(t *testing.T, node *client.Node, jid int) *station {
	t.Helper()
	ls, err := node.Join(t.Context(), "disk", client.JoinOptions{})
	if err != nil {
		t.Fatal(err)
	}
	s := &station{t: t, ls: ls, jid: jid, ready: make(chan machine.View, 1)}
	if err := client.Internal().Kernel(ls).EnterViews(t.Context(), s.onView); err != nil {
		t.Fatal(err)
	}
	return s
}

func (s *station) onView(v machine.View) {
	line := fmt.Sprint(v.Number, " ", [...]string{"", "stop", "list", "start", "ready", "left"}[v.Phase])
	if v.Phase == machine.ViewListing {
		for _, m := range v.Members {
			line += fmt.Sprintf(" %s/%d", m.Node, m.Joined)
		}
		for _, m := range v.Gone {
			line += fmt.Sprintf(" -%s/%d", m.Node, m.Journal)
		}
	}
	s.mu.Lock()
	s.seen = append(s.seen, line)
	held := s.held
	s.mu.Unlock()

	switch {
	case v.Phase == machine.ViewReady:
		select {
		case <-s.ready:
		default:
		}
		s.ready <- v
	case v.Phase == machine.ViewLeft, held && v.Phase == machine.ViewStopping:
	default:
		if err := client.Internal().Kernel(s.ls).ConfirmView(context.Background(), v, s.jid); err != nil {
			s.t.Log(err) // its node has failed
		}
	}
}

func (s *station) lines() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.seen)
}

// await waits until a view with that many members is ready.
func (s *station) await(members int) machine.View {
	s.t.Helper()
	for {
		select {
		case v := <-s.ready:
			if len(v.Members) == members {
				return v
			}
		case <-time.After(time.Minute):
			s.t.Fatalf("no view with %d members: %q", members, s.lines())
		}
	}
}

// TestViews_LeaveAndFailure: a member that leaves is forgotten, one that fails is gone only after its fence,
// and the others learn of its journal. All see the same views.
func TestViews_LeaveAndFailure(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		a := enter(t, boot(t, c, "n1").node, 0)
		a.await(1)
		b := enter(t, boot(t, c, "n2").node, 1)
		a.await(2)
		third := boot(t, c, "n3")
		d := enter(t, third.node, 2)
		a.await(3)
		d.await(3)

		if err := b.ls.Leave(t.Context()); err == nil {
			t.Error("a member may leave the lockspace without leaving the views")
		}
		if err := client.Internal().Kernel(b.ls).LeaveViews(t.Context(), false); err != nil {
			t.Error(err)
		}
		if err := b.ls.Leave(t.Context()); err != nil {
			t.Error(err)
		}
		a.await(2)
		d.await(2)
		c.Node("n3").Kill()
		a.await(1)
		if err := client.Internal().Kernel(a.ls).RenewViews(t.Context()); err != nil {
			t.Error(err)
		}
		a.await(1)

		want := []string{
			"1 list n1/1", "1 start", "1 ready",
			"2 stop", "2 list n1/1 n2/2", "2 start", "2 ready",
			"3 stop", "3 list n1/1 n2/2 n3/3", "3 start", "3 ready",
			"4 stop", "4 list n1/1 n3/3", "4 start", "4 ready",
			"5 stop", "5 list n1/1 -n3/2", "5 start", "5 ready",
			"6 stop", "6 list n1/1", "6 start", "6 ready",
		}
		if got := a.lines(); !slices.Equal(got, want) {
			t.Errorf("n1 saw %q, want %q", got, want)
		}
		if got := d.lines(); !slices.Equal(got, want[8:15]) {
			t.Errorf("n3 saw %q, want %q", got, want[8:15])
		}
	})
}

// TestViews_FailureDuringStart: what a member left is still to be recovered after a second failure.
func TestViews_FailureDuringStart(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		a := enter(t, boot(t, c, "n1").node, 0)
		b := enter(t, boot(t, c, "n2").node, 1)
		_ = b
		enter(t, boot(t, c, "n3").node, 2)
		a.await(3)
		b.mu.Lock()
		b.held = true
		b.mu.Unlock()
		c.Node("n3").Kill()
		time.Sleep(30 * time.Second)
		if got := a.lines(); !strings.HasSuffix(got[len(got)-1], " stop") {
			t.Errorf("n2 has not stopped, and n1 saw %q", got)
		}
		c.Node("n2").Kill()
		a.await(1)
		if got := a.lines(); !strings.Contains(strings.Join(got, ", "), "list n1/1 -n2/1 -n3/2") {
			t.Errorf("n1 saw %q", got)
		}
	})
}

// TestViews_JournalBeforeWithdrawal: the others see the journal that a member has told last, also without confirming a view.
func TestViews_JournalBeforeWithdrawal(t *testing.T) {
	inCluster(t, func(t *testing.T, c *gulmtest.Cluster) {
		a := enter(t, boot(t, c, "n1").node, 0)
		a.await(1)
		b := enter(t, boot(t, c, "n2").node, 1)
		a.await(2)
		b.await(2)
		if err := client.Internal().Kernel(b.ls).ConfirmView(t.Context(), machine.View{Phase: machine.ViewReady}, 1001); err != nil {
			t.Error(err)
		}
		if err := client.Internal().Kernel(b.ls).LeaveViews(t.Context(), true); err != nil {
			t.Error(err)
		}
		a.await(1)
		if got := a.lines(); !slices.Contains(got, "3 list n1/1 -n2/1001") {
			t.Errorf("n1 saw %q", got)
		}
	})
}

// The servers tell a restarted member its view in answer to a request that changes nothing, so no later stream repeats it.
func TestViews_RestartedMemberLosesItsStream(t *testing.T) {
	withRestartable(t, func(t *testing.T, d *restartable) {
		before := enter(t, d.node, 0).await(1)
		d.restart()
		ls, err := d.node.Join(t.Context(), "disk", client.JoinOptions{})
		d.must(err)

		master := d.c.Master()
		d.c.Net.CutOneWay(master, "n1")
		time.AfterFunc(100*time.Millisecond, func() {
			d.c.Net.Break(master, "n1")
			d.c.Net.HealAll()
		})
		s := &station{t: t, ls: ls, ready: make(chan machine.View, 1)}
		d.must(client.Internal().Kernel(ls).EnterViews(t.Context(), s.onView))
		if got := s.await(1); got.Number != before.Number {
			t.Errorf("the next process has view %d, want %d", got.Number, before.Number)
		}
	})
}

package state_test

import (
	"strings"
	"testing"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
	"lock_gulmd/server/internal/state/view"
)

// TestWaitedFor: a node is waited for if it keeps a request from being granted, with what it
// holds, has left, or asked for earlier, or a mount, whose journals must be replayed first.
func TestWaitedFor(t *testing.T) {
	for _, x := range []struct{ events, want string }{
		{"a, b, c join; a locks x; b locks y", ""},
		{"a, b, c join; a locks x; b locks x", "a"},
		{"a, b, c join; a locks range; b locks range", "a"},
		{"a, b, c join; a locks x; b locks x; a fails", "a"},
		{"a, b, c join; a locks range; b locks range; a fails", "a"},
		{"a, b, c join; a locks x PR; c locks x EX; b locks x PR", "c"},
		{"a, b, c join; a locks x; c locks x", ""},
		{"a, c mount; a replayed all; b joins x", ""},
		{"a mounts; b mounts", "a"},
		{"a mounts; a replayed all; b mounts", ""},
		{"a mounts; a replayed all; b, c mount; a locks x; a fails; a fenced; b locks x", "a b c"},
	} {
		p := &play{newCluster(t, state.Limits{}), retained.PolicyFence, lock.EX, map[string]uint64{}, 0, map[lock.ID]string{}}
		for event := range strings.SplitSeq(x.events, "; ") {
			p.event(event)
		}
		got := p.WaitedFor(func(session uint64) bool { return session == p.sessions["b"] })
		if strings.Join(got, " ") != x.want {
			t.Errorf("%s: b waits for %q, want %q", x.events, got, x.want)
		}
	}
}

// The fence of a node would not end its minimum hold, so it must not lose its time to boot for one.
func TestWaitedFor_NotForAMinimumHold(t *testing.T) {
	p := &play{newCluster(t, state.Limits{}), retained.PolicyFence, lock.EX, map[string]uint64{}, 0, map[lock.ID]string{}}
	for _, event := range []string{"a, b join", "a locks x", "b locks x"} {
		p.event(event)
	}
	waits := func() []string { return p.WaitedFor(func(session uint64) bool { return session == p.sessions["b"] }) }
	if got := waits(); len(got) != 1 {
		t.Errorf("b waits for %q while the job runs", got)
	}
	p.must(state.Logout{Session: p.sessions["a"], HoldUntil: 1000})
	if holds, _ := p.Holds(); holds != 1 || len(waits()) != 0 {
		t.Errorf("b waits for %q beside %d holds", waits(), holds)
	}
}

// TestWaitedFor_views: members of a view wait for each other. The servers do not see the locks of a kernel's DLM.
func TestWaitedFor_views(t *testing.T) {
	c := newCluster(t, state.Limits{})
	a, space := c.join("a", "fs", retained.PolicyFence, 0)
	b, _ := c.join("b", "fs", retained.PolicyFence, 0)
	enter := func(session uint64) {
		if r := c.ask(session, state.Request{Op: state.OpEnterView, Lockspace: space}); r.Reason != reason.None {
			t.Fatal(r.Reason)
		}
	}
	enter(a)
	for _, phase := range []view.Phase{view.Listing, view.Starting} {
		c.ask(a, state.Request{Op: state.OpConfirmView, Lockspace: space, View: 1, Phase: phase})
	}
	waits := func() string {
		return strings.Join(c.WaitedFor(func(session uint64) bool { return session == b }), " ")
	}
	if got := waits(); got != "" {
		t.Errorf("b waits for %q before it is a member", got)
	}
	enter(b)
	if got := waits(); got != "a" {
		t.Errorf("b waits for %q beside a, want a", got)
	}

	// After a power cut b is back, and a is not.
	b, _ = c.join("b", "fs", retained.PolicyFence, 0)
	if got := waits(); got != "a" {
		t.Errorf("b waits for %q after its next boot, want a", got)
	}
}

// TestClock_endsTheTimeToReturn: after a start of the whole cluster the nodes that were at work
// are awaited, until they log in again or their time is over.
func TestClock_endsTheTimeToReturn(t *testing.T) {
	c := newCluster(t, state.Limits{})
	awaited := func() (names string) {
		for _, n := range c.Members().Nodes() {
			if n.Awaited {
				names += n.Name
			}
		}
		return names
	}
	for _, node := range []string{"a", "b", "c", "d"} {
		c.enter(node)
	}
	c.expire("b")
	c.expire("d")
	c.fence("d")
	c.must(state.BeginTerm{Term: 2, Server: "s2"})
	if got := awaited(); got != "" || c.ReturnBy() != 0 {
		t.Errorf("after an ordinary change of masters %q are awaited", got)
	}

	c.must(state.BeginTerm{Term: 3, Server: "s1", Await: 100})
	c.survives()
	if got := awaited(); got != "abc" || c.ReturnBy() != 100 || c.NextDeadline() != 100 {
		t.Errorf("%q are awaited until %d", got, c.ReturnBy())
	}
	again := login("b", "boot2", 2)
	again.Replaces = 1
	c.must(again)
	c.must(state.ClockAdvanced{Term: 3, Clock: 99})
	c.must(state.ClockAdvanced{Term: 3, Clock: 5})
	if got := awaited(); got != "ac" || c.Clock() != 99 {
		t.Errorf("at %d %q are awaited", c.Clock(), got)
	}
	c.must(state.ClockAdvanced{Term: 3, Clock: 100})
	if got := awaited(); got != "" || c.ReturnBy() != 0 || c.NextDeadline() != 0 {
		t.Errorf("after the time %q are awaited", got)
	}
}

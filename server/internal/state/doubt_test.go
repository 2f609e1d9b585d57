package state_test

import (
	"fmt"
	"slices"
	"testing"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
)

// open lets a new master begin its term in doubt.
func (c *cluster) openDoubt(term uint64, absent ...string) {
	c.Helper()
	c.must(state.OpenDoubt{Term: term, Absent: absent})
	c.must(state.BeginTerm{Term: term, Server: "s2"})
}

// TestDoubt_nothingIsGranted: while a doubt is open no request is carried out, and what a failed
// node held goes to others only after the end of the doubt.
func TestDoubt_nothingIsGranted(t *testing.T) {
	c := newCluster(t, state.Limits{})
	a, b := c.enter("a"), c.enter("b")
	c.ask(a, lockOn("x", lock.EX))
	c.ask(b, lockOn("x", lock.EX))
	before := c.Locks().Counters().Token
	c.openDoubt(1000, "s1")

	req := lockOn("y", lock.PR)
	req.Lock, req.Seq = 2, c.Applied(b)+1
	if r := c.do(batch(group(b, 0, req))); r.Replies[0].Reason != reason.OutOfOrder || c.Applied(b) != req.Seq-1 {
		t.Errorf("a request is answered %+v", r.Replies)
	}
	c.expire("a")
	if r := c.fence("a"); len(r.Events) > 0 {
		t.Errorf("the end of a fence brought %+v", r.Events)
	}
	if r := c.must(login("a", "boot2", 2)); len(r.Events) > 0 {
		t.Errorf("a login brought %+v", r.Events)
	}
	c.survives()

	r := c.must(state.CloseDoubt{Term: 1000, Reason: "all nodes are accounted for"})
	if len(r.Events) != 1 || r.Events[0].Kind != lock.EventGranted || r.Events[0].Session != lock.Session(b) {
		t.Fatalf("the end of the doubt brought %+v", r.Events)
	}
	if r.Events[0].Token < before+1<<20 {
		t.Errorf("token %d may have been given before", r.Events[0].Token)
	}
	c.ask(b, req)
	c.survives()
	if r := c.do(state.CloseDoubt{Term: 1000}); r.Reason != reason.NotPending {
		t.Errorf("a second end is answered %v", r.Reason)
	}
}

// TestDoubt_seenUpTo: a session has seen more than the servers know if an earlier master told it of
// later entries. What was known before the first of several doubts counts.
func TestDoubt_seenUpTo(t *testing.T) {
	c := newCluster(t, state.Limits{})
	c.enter("a")
	last := c.Index() // term 1
	for _, x := range []struct {
		doubts      string
		term, index uint64
		seen        uint64
		known       bool
	}{
		{"none", 1, last + 50, last + 50, true},
		{"one", 1, last, last, true},
		{"one", 1, last + 1, last, false},
		{"one", 2, last - 1, 1, false},
		{"one", 1000, last + 9, last + 9, true},
		{"two", 1, last, last, true},
		{"two", 1000, last + 2, 1, false},
		{"two", 2000, last + 4, last + 4, true},
	} {
		switch {
		case x.doubts == "one" && c.Term() == 1:
			c.openDoubt(1000)
		case x.doubts == "two" && c.Term() == 1000:
			c.openDoubt(2000)
		}
		if seen, known := c.Doubt().SeenUpTo(x.term, x.index); seen != x.seen || known != x.known {
			t.Errorf("%s: term %d, index %d of %d: %d, %v", x.doubts, x.term, x.index, last, seen, known)
		}
	}
}

// TestDoubt_forgottenNode: a node that is not logged in may hold something that was forgotten. It
// can be expired and fenced, or acknowledged.
func TestDoubt_forgottenNode(t *testing.T) {
	c := newCluster(t, state.Limits{})
	a := c.enter("a")
	c.must(state.Logout{Session: a})
	unseen := func(node string) state.Expire {
		return state.Expire{Term: c.Term(), NodeID: member.NodeID{Node: node}, Reason: "not heard of since entries may be lost"}
	}
	if r := c.do(unseen("a")); r.Reason != reason.NotPending {
		t.Errorf("without a doubt: %v", r.Reason)
	}

	c.openDoubt(1000)
	for _, node := range []string{"a", "never"} {
		c.must(unseen(node))
		if r := c.do(login(node, "boot1", 3)); r.Reason != reason.NotFenced {
			t.Errorf("login of %s before its fence: %v", node, r.Reason)
		}
		c.fence(node)
		c.survives()
	}
	c.must(state.FenceAcknowledged{Term: 1000, NodeID: member.NodeID{Node: "other"}, Operator: "root"})
	if got := fmt.Sprint(c.Doubt().Settled); got != "[a never other]" {
		t.Errorf("settled are %s", got)
	}
	c.openDoubt(2000)
	if got := c.Doubt().Settled; len(got) > 0 {
		t.Errorf("settled after a new doubt are %v", got)
	}
	c.survives()
}

// TestLaw_doubt: while a doubt is open no command grants a lock, and the state stays sound, also
// after a snapshot. Its end grants what is possible.
func TestLaw_doubt(t *testing.T) {
	seeds := proctest.Size(min(*logs, 4), *logs)
	granted := 0
	first := proctest.FirstSeed(t, 0)
	for seed := first; seed-first < seeds; seed++ {
		r, choose := newReplicas(), newChooser(seeded(7000+seed))
		choose.joins = []state.Request{{Name: []byte("app"), Policy: retained.PolicyLease, Lease: 5}, {Name: []byte("gfs")}}[seed%2:][:1]
		fail := func(c state.Command, err error) {
			if err != nil {
				t.Fatalf("seed %d, after %T %+v: %v", seed, c, c, err)
			}
		}
		play := func(n int, each func() error) {
			for i := 0; i < n; {
				c := choose.command(r.a)
				_, begins := c.(state.BeginTerm)
				if _, asks := c.(*state.Batch); begins || asks && r.a.Doubt().Open() && choose.pick(10) > 0 {
					continue // while a doubt is open requests change nothing
				}
				fail(c, r.apply(c))
				fail(c, each())
				i++
			}
		}

		fail(nil, r.apply(state.BeginTerm{Term: 1, Server: "s1"}))
		for round := range uint64(5) {
			play(150, func() error { return nil })
			term := 1000 * (round + 1)
			fail(nil, r.apply(state.OpenDoubt{Term: term, Absent: []string{"s1"}}))
			fail(nil, r.apply(state.BeginTerm{Term: term, Server: "s2"}))

			token := r.a.Locks().Counters().Token
			play(20, func() error {
				if got := r.a.Locks().Counters().Token; got != token {
					return fmt.Errorf("%d locks are granted", got-token)
				}
				return r.restore()
			})
			fail(nil, r.apply(state.CloseDoubt{Term: term}))
			fail(nil, r.restore())
			if r.a.Locks().Counters().Token&0xffff != token&0xffff {
				granted++
			}
		}
	}
	if proctest.FixedSeeds() && granted < int(seeds/2) {
		t.Errorf("only %d of %d doubts ended with a grant", granted, 5*seeds)
	}
}

// TestDoubt_forgottenDoubt: a doubt is lost with all that was granted after it. What is granted after
// the next one has newer tokens and session numbers all the same.
func TestDoubt_forgottenDoubt(t *testing.T) {
	var tokens, sessions []uint64
	for _, term := range []uint64{10_000, 25_000} {
		c := newCluster(t, state.Limits{}) // as it was before the first doubt
		c.openDoubt(term)
		c.must(state.CloseDoubt{Term: term})
		for i := range 100 {
			a := c.enter(fmt.Sprint("node", i))
			c.ask(a, lockOn(fmt.Sprint("x", i), lock.EX))
			tokens, sessions = append(tokens, c.Locks().Counters().Token), append(sessions, a)
		}
	}
	if !slices.IsSorted(tokens) || !slices.IsSorted(sessions) {
		t.Errorf("tokens %v and sessions %v are given again", tokens, sessions)
	}
}

// TestDoubt_nodeFencedTwice: a machine that is gone for good, such as a lock server with a broken disk,
// can be fenced in each doubt.
func TestDoubt_nodeFencedTwice(t *testing.T) {
	c := newCluster(t, state.Limits{})
	for _, term := range []uint64{1000, 2000} {
		c.openDoubt(term, "s3")
		c.must(state.Expire{Term: term, NodeID: member.NodeID{Node: "s3"}, Seen: ^uint64(0), Reason: "it has not come"})
		c.fence("s3")
		if !slices.Contains(c.Doubt().Settled, "s3") {
			t.Errorf("term %d: settled are %v", term, c.Doubt().Settled)
		}
		c.must(state.CloseDoubt{Term: term})
		c.survives()
	}
}

// TestDoubt_journals: a node with a mount that was fenced in a doubt may have held locks that are lost. So
// nothing is granted in the lockspace before its journal is replayed, except for the replay.
func TestDoubt_journals(t *testing.T) {
	c := newCluster(t, state.Limits{})
	a, b := c.enter("a"), c.enter("b")
	mount := state.Request{Op: state.OpMount, Lockspace: 1, Journals: 2}
	c.ask(a, mount)
	c.ask(a, state.Request{Op: state.OpMounted, Lockspace: 1})
	c.ask(b, mount)
	c.openDoubt(1000)
	c.expire("b")
	c.fence("b")
	c.must(state.CloseDoubt{Term: 1000})
	c.survives()

	if reply := c.ask(a, lockOn("x", lock.PR)); reply.Outcome != lock.Queued {
		t.Errorf("a lock that may have been b's is answered %+v", reply)
	}
	recovery := lockOn("x", lock.PR)
	recovery.Lock, recovery.Flags = 2, lock.Recovery
	if reply := c.ask(a, recovery); reply.Outcome != lock.Granted {
		t.Errorf("a lock for the replay is answered %+v", reply)
	}
	_, r := c.send(a, state.Request{Op: state.OpRecovered, Lockspace: 1, JID: 1})
	if len(r.Events) != 1 || r.Events[0].Kind != lock.EventGranted {
		t.Errorf("the end of the replay brought %+v", r.Events)
	}
	c.survives()
}

func TestDoubt_PresumedLoginIsNoFirstDeparture(t *testing.T) {
	for level, ofServer := range map[uint32]member.Departure{4: member.FailedDeparture, 5: member.NoDeparture} {
		c := newClusterAt(t, level)
		c.enter("present")
		c.must(state.Logout{Session: c.enter("former")})
		c.openDoubt(1000, "server")
		c.expire("present")
		for _, name := range []string{"server", "former"} {
			c.must(state.Expire{Term: 1000, NodeID: member.NodeID{Node: name}})
		}
		for name, want := range map[string]member.Departure{"server": ofServer, "present": member.FailedDeparture, "former": member.FailedDeparture} {
			if got := c.nodeOf(name).Departure; got != want {
				t.Errorf("level %d: the departure of %s is %d, want %d", level, name, got, want)
			}
		}
	}
}

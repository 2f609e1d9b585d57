package state_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
)

// TestEvents: the story of a node that fails while it has mounted can be read afterwards.
func TestEvents(t *testing.T) {
	c := newCluster(t, state.Limits{})
	a, b := c.enter("a"), c.enter("b")
	for _, session := range []uint64{a, b} {
		c.ask(session, state.Request{Op: state.OpMount, Lockspace: 1, Journals: 2})
		c.ask(session, state.Request{Op: state.OpMounted, Lockspace: 1})
	}
	c.ask(b, lockOn("r", lock.EX))
	failed := c.expire("b")
	attempt := member.Attempt{Method: "power", Device: "apc", Agent: "fence_apc off", Outcome: "timed out"}
	for range 3 {
		c.must(state.FenceBegin{Term: 1, NodeID: failed})
		c.must(state.FenceStarted{Term: 1, NodeID: failed, Method: "power", Device: "apc", Agent: "fence_apc off"})
		c.must(state.FenceAttempted{Term: 1, NodeID: failed, Attempt: attempt})
	}
	attempt.Outcome = "ok"
	c.must(state.FenceAttempted{Term: 1, NodeID: failed, Attempt: attempt})
	c.must(state.FenceSucceeded{Term: 1, NodeID: failed, By: "power/apc", Power: true})
	c.ask(a, state.Request{Op: state.OpRecovered, Lockspace: 1, JID: 1})
	for range 2 {
		if r := c.do(login("b", "boot1", 2)); r.Reason != reason.FenceLied {
			t.Fatalf("the login with the same boot ID: %v", r.Reason)
		}
	}
	c.must(state.PauseFencing{Term: 1, Operator: "anna", Reason: "switch replaced"})
	c.must(state.BeginTerm{Term: 1, Server: "s1"}) // with other settings
	c.must(state.BeginTerm{Term: 4, Server: "s2"})

	var got []string
	for _, e := range c.Events() {
		if e.Stamp != int64(e.Index)*10 {
			t.Errorf("%+v has another time than its command", e)
		}
		got = append(got, e.Kind.String()+": "+e.Describe())
	}
	want := []string{
		"master_elected: lock server s1 is master: term 1",
		"node_logged_in: node a logged in",
		"node_logged_in: node b logged in",
		"node_expired: node b expired: silent",
		"journal_dirty: journal 1 of node b in gfs must be replayed",
		"fence_failed: fence of node b by power/apc: timed out",
		"node_fenced: node b fenced by power/apc",
		"journal_recovery: replay of journal 1 of node b in gfs begun by a",
		"journal_recovered: journal 1 of node b in gfs replayed by a",
		"fence_lied: node b has not booted, although its power was reported as cut by power/apc",
		"fencing_paused: automatic fencing paused by anna: switch replaced",
		"master_elected: lock server s2 is master: term 4",
	}
	if !slices.Equal(got, want) {
		t.Error(cmp.Diff(want, got))
	}
	c.survives()
}

// TestEvents_bounded: the newest events are kept, also in a snapshot, and a clone keeps those that it had.
func TestEvents_bounded(t *testing.T) {
	c := newCluster(t, state.Limits{})
	clone := c.Clone()
	had := slices.Clone(clone.Events())
	const many = 2*state.MaxEvents + 500
	for i := range many {
		c.Apply(c.next+uint64(i)+1, 0, state.PauseFencing{Term: 1, Operator: "anna", Reason: fmt.Sprint(i)})
		if i == state.MaxEvents {
			clone = c.Clone()
			had = slices.Clone(clone.Events())
		}
	}
	events := c.Events()
	if len(events) != state.MaxEvents || events[0].Text != fmt.Sprint(many-state.MaxEvents) || events[len(events)-1].Text != fmt.Sprint(many-1) {
		t.Errorf("%d events from %+v to %+v", len(events), events[0], events[len(events)-1])
	}
	if !slices.Equal(clone.Events(), had) {
		t.Error("the events of a clone have changed")
	}
	c.survives()
}

// TestEventKinds_named: every kind has a name of its own for programs.
func TestEventKinds_named(t *testing.T) {
	seen := map[string]bool{}
	for k := state.MasterElected; k <= state.JobLost; k++ {
		e := state.Event{Kind: k}
		if name := k.String(); name == "unknown" || name == "" || seen[name] || e.Describe() == "" {
			t.Errorf("kind %d is called %q, %q", k, name, e.Describe())
		}
		seen[k.String()] = true
	}
}

// The last member replays a journal, unmounts and leaves, all in one entry of the log.
func TestEvents_NameALockspaceThatEndsInTheSameEntry(t *testing.T) {
	for _, level := range []uint32{4, 5} {
		c := raisedTo(t, level)
		a, b, name := c.enter("a"), c.enter("b"), c.Locks().Space(1).Name
		for _, session := range []uint64{a, b} {
			c.ask(session, state.Request{Op: state.OpMount, Lockspace: 1, Journals: 2})
			c.ask(session, state.Request{Op: state.OpMounted, Lockspace: 1})
		}
		c.expire("b")
		c.fence("b")
		seq := c.Applied(a)
		r := c.must(batch(group(a, seq,
			state.Request{Seq: seq + 1, Op: state.OpRecovered, Lockspace: 1, JID: 1},
			state.Request{Seq: seq + 2, Op: state.OpUnmount, Lockspace: 1},
			state.Request{Seq: seq + 3, Op: state.OpLeave, Lockspace: 1},
		)))
		if c.Locks().Space(1).Name != "" || len(r.Notes) != 2 {
			t.Fatalf("level %d: the lockspace has not ended after two steps: %+v", level, r)
		}
		if r.Notes[0].Space != name || r.Notes[1].Space != name {
			t.Errorf("level %d: notes %+v", level, r.Notes)
		}
		events := c.Events()
		if e := events[len(events)-1]; e.Kind != state.JournalRecovered || (e.Lockspace == name) != (level == 5) {
			t.Errorf("level %d: event %+v", level, e)
		}
	}
}

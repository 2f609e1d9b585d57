package retained

import (
	"cmp"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/internal/state/record"
	"lock_gulmd/server/internal/statetest"
)

// TestTable_history compares the table after random events with what follows from their
// history, and checks that a snapshot gives the same entries.
func TestTable_history(t *testing.T) {
	verbs := []string{"orphan", "withdraw", "fail", "fail", "fence", "acknowledge", "lease", "replayed", "all", "drop"}
	statetest.CheckProperty(t, proctest.FirstSeed(t, 1), 100, func(t *rapid.T) {
		var table Table
		var h history
		for range rapid.IntRange(1, 40).Draw(t, "events") {
			e := event{
				verb: rapid.SampledFrom(verbs).Draw(t, "verb"), node: rapid.SampledFrom([]string{"a", "b"}).Draw(t, "node"),
				policy: Policy(rapid.IntRange(0, int(Policies)-1).Draw(t, "policy")), jid: NoJournal, replaying: NoJournal,
			}
			switch {
			case e.verb == "lease":
				e.policy = PolicyLease
			case e.verb == "replayed":
				e.jid = rapid.IntRange(0, 2).Draw(t, "journal")
			case e.policy != PolicyLease:
				e.jid = rapid.IntRange(NoJournal, 2).Draw(t, "journal")
			}

			table.apply(e)
			h.add(e)
			if got, want := table.conditions(), h.conditions(); got != want {
				t.Fatalf("after %+v the entries wait for %q, want %q", e, got, want)
			}
			checkSnapshot(t, &table)
		}
	})
}

func checkSnapshot(t *rapid.T, table *Table) {
	var entries []Entry
	for _, e := range table.All() {
		var read Entry
		if err := record.Read(record.Append(nil, &e), &read); err != nil {
			t.Fatal(err)
		}
		entries = append(entries, read)
	}
	var restored Table
	if err := restored.Restore(entries, table.Last()); err != nil || !reflect.DeepEqual(&restored, table) {
		t.Fatalf("%+v is restored as %+v, error %v", table, restored, err)
	}
}

// history is a naive model of the table. It keeps no conditions: what locks wait for follows
// from the events since they were left.
type history struct {
	events []event
	left   []int // events that left locks which are not released
}

func (h *history) add(e event) {
	h.left = slices.DeleteFunc(h.left, func(at int) bool {
		o := &h.events[at]
		dropped := e.verb == "drop" && h.waits(at) == "drop"
		ended := e.verb == "lease" && e.node == o.node
		return o.policy == e.policy && (dropped || ended)
	})

	h.events = append(h.events, e)
	if e.verb == "orphan" || e.verb == "withdraw" || e.verb == "fail" {
		h.left = append(h.left, len(h.events)-1)
	}
	h.left = slices.DeleteFunc(h.left, func(at int) bool { return h.waits(at) == "" })
}

func (h *history) conditions() string {
	var entries []string
	for _, at := range h.left {
		entries = append(entries, h.waits(at))
	}
	return cmp.Or(strings.Join(entries, ", "), "-")
}

// waits returns what the locks wait for that were left by one event.
func (h *history) waits(at int) string {
	e := &h.events[at]
	last := func(verb string, match func(*event) bool) int {
		for i := len(h.events) - 1; i >= at; i-- {
			if h.events[i].verb == verb && match(&h.events[i]) {
				return i
			}
		}
		return -1
	}
	ofNode := func(o *event) bool { return o.node == e.node }
	inSpace := func(o *event) bool { return o.policy == e.policy }

	failed := last("fail", ofNode)
	acknowledged := last("acknowledge", ofNode)
	var names []string
	if e.policy != PolicyManual && failed > max(acknowledged, last("fence", ofNode)) {
		names = append(names, "fence")
	}
	if e.policy == PolicyManual && failed > acknowledged {
		names = append(names, "operator")
	}

	jid, since := h.journal(at)
	replayed := last("replayed", func(o *event) bool { return inSpace(o) && o.jid == jid })
	allReplayed := last("all", inSpace)
	if jid != NoJournal && since > max(replayed, allReplayed) {
		names = append(names, strconv.Itoa(jid))
	}
	if e.verb == "withdraw" && e.jid == NoJournal && allReplayed < 0 {
		names = append(names, "drop")
	}
	if e.verb == "orphan" && failed < 0 {
		names = append(names, "adoption")
	}
	return strings.Join(names, "+")
}

// journal returns the journal that must be replayed before the locks left by an event are
// released, and the event since which they wait for it. Orphans get that of the first failure.
func (h *history) journal(at int) (jid, since int) {
	e := &h.events[at]
	if e.verb != "orphan" {
		return e.jid, at
	}
	for i, o := range h.events[at:] {
		if o.verb == "fail" && o.node == e.node {
			if o.policy == e.policy {
				return o.jid, at + i
			}
			break
		}
	}
	return NoJournal, 0
}

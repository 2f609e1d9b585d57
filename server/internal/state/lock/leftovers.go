package lock

import (
	"fmt"
	"maps"

	"lock_gulmd/proto/names"
	"lock_gulmd/server/internal/state/retained"
)

// From UserLevel on, orphans, withdrawn locks and minimum holds count for the user who has left them. Otherwise each run of an application
// would look like a user who has little, and a lock can become a leftover in ways that take no refusal, such as a conversion that gives way.

// leaver is a user of a node as retained entries name it.
type leaver struct{ node, user string }

// leaverOf returns for whom the leftovers of a session count. Most services run as root, so root's are told apart by their process.
func leaverOf(node string, u User, process string) leaver {
	if u.Kind != UserRoot {
		process = ""
	}
	return leaver{node, fmt.Sprintf("%d:%s:%s:%s", u.Kind, names.Quote(u.Name), names.Quote(u.Lockspaces), names.Quote(process))}
}

// userOfEntries returns retained.Entry.User for what a session leaves.
func (t *Table) userOfEntries(o *session) string {
	if t.level < UserLevel {
		return ""
	}
	return o.leaver.user
}

// leftovers counts the retained locks and ranges of each user. No count is 0.
type leftovers map[leaver]int

func (all leftovers) add(e *retained.Entry, n int) {
	if e.User == "" {
		return
	}
	key := leaver{e.Node, e.User}
	if all[key] += n; all[key] == 0 {
		delete(all, key)
	}
}

// changeRetainedRanges makes a change in which some entries may gain or lose ranges.
func (t *Table) changeRetainedRanges(entries []uint32, change func()) {
	count := func(sign int) {
		for _, entry := range entries {
			t.left.add(t.retained.Get(entry), sign*t.ranges.HeldByEntry(entry))
		}
	}
	count(-1)
	change()
	count(1)
}

func (t *Table) countLeftovers() leftovers {
	all := leftovers{}
	for _, e := range t.retained.All() {
		all.add(&e, t.HeldByEntry(e.Number))
	}
	return all
}

func (t *Table) checkLeftovers() error {
	if want := t.countLeftovers(); t.left != nil && !maps.Equal(t.left, want) {
		return fmt.Errorf("the leftovers of users are counted as %v, and are %v", t.left, want)
	}
	return nil
}

package retained

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"lock_gulmd/server/internal/state/member"
)

// orders has events of one node in the orders that matter, and by policy of the lockspace what
// its entries wait for after each. Entries are separated by commas; one that waits for nothing
// is released, and a dash stands for none. Lockspaces under PolicyLease have no journals.
const orders = `
process ends and leaves persistent locks | fence                     | manual                          | lease
	orphan                               | adoption                  | adoption                        | adoption
	drop                                 | adoption                  | adoption                        | adoption
	all replayed                         | adoption                  | adoption                        | adoption
	fail                                 | fence, fence              | operator, operator              | fence, fence
	fence                                | -                         | operator, operator              | -
	acknowledge                          | -                         | -                               | -

orphans of a node with a journal         | fence                     | manual
	orphan                               | adoption                  | adoption
	fail with 1                          | fence+1, fence+1          | operator+1, operator+1
	replayed 1                           | fence, fence              | operator, operator
	acknowledge                          | -                         | -

node fails                               | fence                     | manual                          | lease
	fail                                 | fence                     | operator                        | fence
	drop                                 | fence                     | operator                        | fence
	all replayed                         | fence                     | operator                        | fence
	fence                                | -                         | operator                        | -
	acknowledge                          | -                         | -                               | -

operator acknowledges before the fence   | fence                     | manual                          | lease
	fail                                 | fence                     | operator                        | fence
	acknowledge                          | -                         | -                               | -

lease ends before the fence              | lease
	withdraw                             | drop
	fail                                 | fence+drop, fence
	lease ends                           | -

node with a journal fails                | fence                     | manual
	fail with 1                          | fence+1                   | operator+1
	fence                                | 1                         | operator+1
	acknowledge                          | 1                         | 1
	replayed 2                           | 1                         | 1
	replayed 1                           | -                         | -

node fails while it replays another      | fence                     | manual
	fail with 1 replaying 2              | fence+1, fence+2          | operator+1, operator+2
	fence                                | 1, 2                      | operator+1, operator+2
	acknowledge                          | 1, 2                      | 1, 2
	replayed 2                           | 1                         | 1
	all replayed                         | -                         | -

session withdraws from its mount         | fence                     | manual
	withdraw from 1                      | 1                         | 1
	drop                                 | 1                         | 1
	replayed 1                           | -                         | -

withdraw, fail, replay, fence            | fence                     | manual
	withdraw from 1                      | 1                         | 1
	fail                                 | fence+1, fence            | operator+1, operator
	replayed 1                           | fence, fence              | operator, operator
	fence                                | -                         | operator, operator
	acknowledge                          | -                         | -

withdraw, fail, fence, replay            | fence                     | manual
	withdraw from 1                      | 1                         | 1
	fail                                 | fence+1, fence            | operator+1, operator
	fence                                | 1                         | operator+1, operator
	acknowledge                          | 1                         | 1
	replayed 1                           | -                         | -

session withdraws without a journal      | fence                     | manual                          | lease
	withdraw                             | drop                      | drop                            | drop
	replayed 1                           | drop                      | drop                            | drop
	drop                                 | -                         | -                               | -

withdraw, then journals are replayed     | fence                     | manual
	withdraw                             | drop                      | drop
	all replayed                         | -                         | -

drop comes before the fence              | fence                     | manual                          | lease
	withdraw                             | drop                      | drop                            | drop
	fail                                 | fence+drop, fence         | operator+drop, operator         | fence+drop, fence
	drop                                 | fence+drop, fence         | operator+drop, operator         | fence+drop, fence
	fence                                | drop                      | operator+drop, operator         | drop
	acknowledge                          | drop                      | drop                            | drop
	drop                                 | -                         | -                               | -

next incarnation fails before the replay | fence                     | manual
	fail with 1                          | fence+1                   | operator+1
	fence                                | 1                         | operator+1
	fail with 2                          | fence+1, fence+2          | operator+1, operator+2
	acknowledge                          | 1, 2                      | 1, 2
	replayed 1                           | 2                         | 2

next incarnation has leases only         | fence                     | manual
	fail with 1                          | fence+1                   | operator+1
	fence                                | 1                         | operator+1
	fail under lease                     | fence+1, fence            | operator+1, fence
	lease ends                           | fence+1                   | operator+1
	fence                                | 1                         | operator+1
	acknowledge                          | 1                         | 1
`

var policies = []string{PolicyFence: "fence", PolicyManual: "manual", PolicyLease: "lease"}

// TestTable_orders plays each order of events under each of its policies.
func TestTable_orders(t *testing.T) {
	for block := range strings.SplitSeq(strings.TrimSpace(orders), "\n\n") {
		lines := strings.Split(block, "\n")
		title := cells(lines[0])
		for column := 1; column < len(title); column++ {
			t.Run(title[0]+"/"+title[column], func(t *testing.T) {
				var table Table
				for _, line := range lines[1:] {
					row := cells(line)
					table.apply(parseEvent(row[0], title[column]))
					if got := table.conditions(); got != row[column] {
						t.Fatalf("after %q the entries wait for %q, want %q", row[0], got, row[column])
					}
				}
			})
		}
	}
}

func cells(line string) []string {
	row := strings.Split(line, "|")
	for i := range row {
		row[i] = strings.TrimSpace(row[i])
	}
	return row
}

// event is one row of the table in the package comment.
type event struct {
	verb      string
	node      string
	policy    Policy // each has one lockspace
	jid       int    // that is mounted or replayed, NoJournal for none
	replaying int    // that a failed node was replaying, NoJournal for none
}

func (e *event) lockspace() uint32 { return uint32(e.policy) + 1 }

func parseEvent(text, policy string) event {
	words := strings.Fields(text)
	after := func(names ...string) int {
		for i, w := range words[:len(words)-1] {
			if jid, err := strconv.Atoi(words[i+1]); err == nil && slices.Contains(names, w) {
				return jid
			}
		}
		return NoJournal
	}
	if i := slices.Index(words, "under"); i >= 0 || words[0] == "lease" {
		policy = "lease"
	}
	return event{
		verb: words[0], node: "n", policy: Policy(slices.Index(policies, policy)),
		jid: after("with", "from", "replayed"), replaying: after("replaying"),
	}
}

// apply does to the table what packages lock, journal and state do for an event, and removes
// the entries that wait for nothing any more.
func (t *Table) apply(e event) {
	inSpace := func(o *Entry) bool { return o.Lockspace == e.lockspace() }
	switch e.verb {
	case "orphan":
		t.leave(&e, NoJournal, Adoption)
	case "withdraw":
		if e.jid == NoJournal {
			t.leave(&e, NoJournal, Drop)
		} else {
			t.leave(&e, e.jid, Journal)
		}
	case "fail":
		t.Fail(e.node, func(lockspace uint32) int {
			if lockspace == e.lockspace() {
				return e.jid
			}
			return NoJournal
		})
		t.leave(&e, e.jid, e.policy.OnFailure())
		if e.replaying != NoJournal {
			t.leave(&e, e.replaying, e.policy.OnFailure())
		}
	case "fence":
		t.FenceSucceeded(e.node)
	case "acknowledge":
		t.Acknowledged(e.node)
	case "lease":
		t.LeaseEnded(e.node, e.lockspace())
	case "replayed":
		t.JournalReplayed(e.lockspace(), e.jid)
	case "all":
		t.AllReplayed(e.lockspace())
	case "drop":
		t.GiveUp(func(o *Entry) bool { return inSpace(o) && o.Until == Drop })
	}
	t.TakePassable()
	t.Remove(t.Due())
}

// leave adds an entry; one that names a journal waits for its replay.
func (t *Table) leave(e *event, jid int, until Condition) {
	if jid != NoJournal {
		until |= Journal
	}
	t.Add(Entry{
		Lockspace: e.lockspace(), Policy: e.policy, NodeID: member.NodeID{Node: e.node, Incarnation: 1}, Session: 1,
		JID: jid, Until: until,
	})
}

// conditions names what each entry waits for: a journal by its number.
func (t *Table) conditions() string {
	var entries []string
	for _, e := range t.All() {
		var names []string
		for i, name := range []string{"fence", "operator", strconv.Itoa(e.JID), "drop", "adoption"} {
			if e.Until&(1<<i) != 0 {
				names = append(names, name)
			}
		}
		entries = append(entries, strings.Join(names, "+"))
	}
	if len(entries) == 0 {
		return "-"
	}
	return strings.Join(entries, ", ")
}

// TestEntry_Passable: a recovery passes what can no longer change under it.
func TestEntry_Passable(t *testing.T) {
	for until, want := range map[Condition]bool{
		Journal: true, Drop: true, Fence: false, Operator: false, Fence | Journal: false, Operator | Drop: false, Adoption: false,
	} {
		if e := (Entry{Until: until}); e.Passable() != want {
			t.Errorf("entry that waits for %#x: passable %v, want %v", until, !want, want)
		}
	}
}

// TestTable_access: entries are found by number and lockspace, and a clone is independent.
func TestTable_access(t *testing.T) {
	var table Table
	for _, node := range []string{"a", "b", "c"} {
		table.apply(event{verb: "withdraw", node: node, jid: NoJournal})
	}
	clone := table.Clone()
	table.Remove([]uint32{2})
	table.AllReplayed(table.Get(3).Lockspace)

	if table.Get(2) != nil || table.Get(3).Node != "c" || table.Last() != 3 || !table.In(1) || table.In(2) {
		t.Errorf("entries %+v, last %d", table.All(), table.Last())
	}
	if got := clone.conditions(); got != "drop, drop, drop" {
		t.Errorf("the clone waits for %s", got)
	}
	if number := table.Add(Entry{}); number != 4 {
		t.Errorf("the next entry has number %d, want 4", number)
	}
}

// TestRestore_refuses: the error names the entry and what is impossible.
func TestRestore_refuses(t *testing.T) {
	for _, c := range []struct {
		change func(e *Entry)
		want   string
	}{
		{func(*Entry) {}, ""},
		{func(e *Entry) { e.Number = 1 }, "entry 1 comes after 1"},
		{func(e *Entry) { e.Number = 4 }, "entry 4 comes after 1, the last number given out is 3"},
		{func(e *Entry) { e.Lockspace = 0 }, "lockspace 0"},
		{func(e *Entry) { e.Node = "" }, `node ""`},
		{func(e *Entry) { e.Incarnation = 0 }, "incarnation 0"},
		{func(e *Entry) { e.Session = 0 }, "session 0"},
		{func(e *Entry) { e.Policy = Policies }, "policy 3 is unknown"},
		{func(e *Entry) { e.Until = every + 1 }, "waits for 0x80"},
		{func(e *Entry) { e.Until = Hold | Boot }, "waits for 0xa0, which is unknown"},
		{func(e *Entry) { e.Until = Operator }, "waits for 0x2 under policy 0"},
		{func(e *Entry) { e.Policy = PolicyManual }, "waits for 0x5 under policy 1"},
		{func(e *Entry) { e.JID = -2 }, "journal -2"},
		{func(e *Entry) { e.JID = NoJournal }, "journal -1"},
		{func(e *Entry) { e.Until = Adoption | Fence }, "adoption and 0x1"},
	} {
		id := member.NodeID{Node: "n", Incarnation: 1}
		entries := []Entry{
			{Number: 1, Lockspace: 1, NodeID: id, Session: 1, JID: NoJournal, Until: Adoption},
			{Number: 3, Lockspace: 1, NodeID: id, Session: 2, JID: 0, Until: Journal | Fence},
		}
		c.change(&entries[1])

		var table Table
		got := fmt.Sprint(table.Restore(entries, 3))
		if c.want == "" && got != "<nil>" || !strings.Contains(got, c.want) {
			t.Errorf("%+v: error %s, want %q", entries[1], got, c.want)
		}
	}
}

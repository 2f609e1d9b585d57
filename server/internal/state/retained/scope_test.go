package retained

import (
	"strings"
	"testing"

	"lock_gulmd/server/internal/state/member"
)

// Each event clears only its own conditions, and only in the entries that it names.
func TestEvents_ClearOnlyWhatTheyProve(t *testing.T) {
	changes := map[string]func(*Entry){
		"nothing":   func(*Entry) {},
		"node":      func(e *Entry) { e.Node = "b" },
		"lockspace": func(e *Entry) { e.Lockspace++ },
		"session":   func(e *Entry) { e.Session++ },
		"journal":   func(e *Entry) { e.JID++ },
	}
	for name, c := range map[string]struct {
		event  func(*Table)
		clears Condition
		names  string
	}{
		"fence":           {func(t *Table) { t.FenceSucceeded("a") }, Fence | Boot, "node"},
		"reboot":          {func(t *Table) { t.Rebooted("a") }, Adoption | Boot, "node"},
		"acknowledgement": {func(t *Table) { t.Acknowledged("a") }, Fence | Operator | Boot, "node"},
		"view":            {func(t *Table) { t.ViewChanged(1, 1) }, View, "lockspace session"},
		"lease":           {func(t *Table) { t.LeaseEnded("a", 1) }, every, "node lockspace"},
		"replay":          {func(t *Table) { t.JournalReplayed(1, 1) }, Journal, "lockspace journal"},
		"first mount":     {func(t *Table) { t.AllReplayed(1) }, Journal | Drop, "lockspace"},
	} {
		for differs, change := range changes {
			var table Table
			e := Entry{NodeID: member.NodeID{Node: "a"}, Lockspace: 1, Session: 1, JID: 1, Until: every, Lost: true}
			change(&e)
			number, want := table.Add(e), every
			c.event(&table)
			if !strings.Contains(c.names, differs) {
				want &^= c.clears
			}
			if got := table.Get(number); got.Until != want || got.Lost != (want&Journal != 0) {
				t.Errorf("%s, %s differs: waits for %#x, lost is %v; want %#x", name, differs, got.Until, got.Lost, want)
			}
		}
	}
}

func TestEntry_OnlyReplayAndDropArePassable(t *testing.T) {
	for until := Fence; until < every; until <<= 1 {
		if e := (Entry{Until: until}); e.Passable() != (until == Journal || until == Drop) {
			t.Errorf("waits for %#x: passable is %v", until, e.Passable())
		}
	}
}

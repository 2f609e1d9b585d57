package lock

import (
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/ranges"
	"lock_gulmd/server/internal/state/reason"
)

func TestSettled(t *testing.T) {
	for name, x := range map[string]struct {
		// after follows the grant of PR to sessions 1 and 2.
		after   func(*Table)
		settled bool
	}{
		"granted":             {func(*Table) {}, true},
		"with spent flags":    {func(t *Table) { convert(t, 1, PR, ValBlk|NoQueue|NoDlckWt) }, true},
		"with an owner":       {func(t *Table) { t.Convert(1, ConvertRequest{ID: 1, Mode: PR, WaitOptions: WaitOptions{Owner: 7}}) }, true},
		"persistent":          {func(t *Table) { convert(t, 1, PR, Persistent) }, false},
		"in another mode":     {func(t *Table) { convert(t, 1, EX, AltPR) }, false},
		"converting":          {func(t *Table) { convert(t, 1, EX, 0) }, false},
		"denied":              {func(t *Table) { convert(t, 1, EX, 0); t.Deny(Denial{Session: 1, ID: 1, Reason: reason.TimedOut}) }, false},
		"asked by a waiter":   {func(t *Table) { lockIn(t, 3, EX) }, false},
		"asked by a try":      {func(t *Table) { convert(t, 2, EX, NoQueue|NoQueueBast) }, false},
		"unlocked, and waits": {func(t *Table) { unlock(t, 1); lockIn(t, 1, EX) }, false},
	} {
		table := opened(t, 3)
		lockIn(table, 1, PR)
		lockIn(table, 2, PR)
		x.after(table)
		var want []Settled
		if x.settled {
			want = []Settled{{ID: 1, Lockspace: 1, Name: []byte("r"), Mode: PR, Token: table.Cancel(1, 1).Token}}
		}
		entries := table.retained.Clone()
		if got := slices.Collect(table.Clone(&entries).Settled(1)); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: settled locks are %v, want %v", name, got, want)
		}
	}
}

func TestSettled_NoDelegation(t *testing.T) {
	table := opened(t, 1)
	table.SetLevel(inodeLevel)
	lockIn(table, 1, EX)
	if r := table.Lock(1, LockRequest{ID: 2, Lockspace: 1, Name: []byte(ranges.InodeDelegation(1)), Mode: EX, Flags: Delegation}); r.Outcome != Granted {
		t.Fatalf("delegation: %+v", r)
	}
	if got := slices.Collect(table.Settled(1)); len(got) != 1 || got[0].ID != 1 {
		t.Errorf("settled locks are %v, want the ordinary one", got)
	}
}

// withoutRenewal returns the locks of a table, without what any grant renews.
func withoutRenewal(table *Table) []ResourceState {
	all := resourcesOf(table)
	for _, r := range all {
		for i := range r.Locks {
			l := &r.Locks[i]
			l.Token, l.Changed, l.Stamp, l.Flags = 0, 0, 0, l.Flags&^spentFlags
		}
		slices.SortFunc(r.Locks, func(a, b LockState) int { return int(a.Order) - int(b.Order) })
	}
	return all
}

// TestSettled_ConversionChangesNothing checks on random tables that a session may omit the conversion of a settled lock.
func TestSettled_ConversionChangesNothing(t *testing.T) {
	seed := proctest.FirstSeed(t, 7)
	t.Logf("seed %d", seed)
	w, err := newTwins(world{sessions: 4, ids: 8, names: 12, calm: true, owners: true}, rand.New(rand.NewPCG(seed, 8)).IntN)
	checked := 0
	for step := 0; step < 1500 && err == nil; step++ {
		if err = w.do(w.choose()); err != nil || step%5 != 0 {
			continue
		}
		var table *Table
		if table, err = restored(w.plain); err != nil {
			break
		}
		before := withoutRenewal(table)
		for _, o := range w.plain.sessions {
			for l := range w.plain.Settled(o.number) {
				checked++
				reply := table.Convert(o.number, ConvertRequest{ID: l.ID, Mode: l.Mode})
				if events := table.TakeEvents(); reply.Outcome != Granted || reply.Status != 0 || len(events) > 0 {
					t.Fatalf("step %d: conversion of %+v: %+v, events %+v", step, l, reply, events)
				}
			}
		}
		if after := withoutRenewal(table); !reflect.DeepEqual(before, after) {
			t.Fatalf("step %d: locks were\n%+v\nand are\n%+v", step, before, after)
		}
	}
	if err != nil || proctest.FixedSeeds() && checked < 100 {
		t.Fatalf("%d locks checked: %v", checked, err)
	}
}

func TestUnacknowledged(t *testing.T) {
	table := opened(t, 2)
	lockIn(table, 1, EX)
	lockIn(table, 2, EX)
	table.Deny(Denial{Session: 2, ID: 1, Reason: reason.TimedOut})
	want := []Event{{Session: 2, Lock: 1, Kind: EventDenied, Reason: reason.TimedOut}}
	if got := table.Unacknowledged(2); !sameEvents(got, want) {
		t.Errorf("events are %+v, want %+v", got, want)
	}
	unlock(table, 2)
	if got := slices.Concat(table.Unacknowledged(1), table.Unacknowledged(2), table.Unacknowledged(9)); len(got) > 0 {
		t.Errorf("events after the acknowledgement: %+v", got)
	}
}

func TestCallbacks_AreThoseOfTheSessionsPresentGrants(t *testing.T) {
	table := opened(t, 3)
	lockIn(table, 1, EX)
	lockIn(table, 2, PR)
	lockIn(table, 3, PW) // it covers the callback for PR
	for session, want := range map[Session][]Event{1: {{Session: 1, Lock: 1, Kind: EventBlocking, Mode: PW}}, 2: nil, 99: nil} {
		if got := table.Callbacks(session, nil); !reflect.DeepEqual(got, want) {
			t.Errorf("session %d: got %v, want %v", session, got, want)
		}
	}
	convert(table, 1, NL, 0)
	if got := table.Callbacks(1, nil); got != nil {
		t.Errorf("after the next grant: %v", got)
	}
}

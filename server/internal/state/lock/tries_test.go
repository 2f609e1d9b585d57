package lock

import "testing"

func try(table *Table, s Session, id ID, mode Mode) Outcome {
	return table.Lock(s, LockRequest{ID: id, Lockspace: 1, Name: []byte("r"), Mode: mode, Flags: NoQueue}).Outcome
}

func withCached(t *testing.T, level uint32, mode Mode) *Table {
	table := opened(t, 3)
	table.SetLevel(level)
	table.Lock(1, LockRequest{ID: 1, Lockspace: 1, Name: []byte("r"), Mode: mode, Flags: Cached})
	return table
}

// TestMayBeUnused: from level 2 on a try waits again for a lock whose session has revoked InUse.
func TestMayBeUnused(t *testing.T) {
	for level, want := range map[uint32]Outcome{1: Refused, 2: Queued} {
		table := withCached(t, level, EX)
		table.InUse(1, 1)
		if got := try(table, 2, 1, EX); got != Refused {
			t.Errorf("level %d: try of a lock in use: %v", level, got)
		}
		if table.MayBeUnused(1, 1).Outcome != Noted || table.MayBeUnused(1, 2).Outcome != Refused {
			t.Errorf("level %d: only a lock that exists can be unused", level)
		}
		if got := try(table, 2, 1, EX); got != want {
			t.Errorf("level %d: try: %v, want %v", level, got, want)
		}
	}
}

// TestTry_behindAnother: from level 2 on a try that waits for an answer does not make a compatible one fail.
func TestTry_behindAnother(t *testing.T) {
	for level, want := range map[uint32]Outcome{1: Refused, 2: Queued} {
		table := withCached(t, level, PR)
		try(table, 2, 1, EX)
		if got := try(table, 3, 1, PR); got != want {
			t.Errorf("level %d: second try: %v, want %v", level, got, want)
		}
		table.InUse(1, 1)
		if granted := table.Cancel(3, 1).Outcome == Granted; granted != (level == 2) {
			t.Errorf("level %d: granted is %v", level, granted)
		}
	}
}

// TestTry_isNoDeadlock: from level 2 on a try that waits for an answer does not make the holder's conversion fail.
func TestTry_isNoDeadlock(t *testing.T) {
	for level, want := range map[uint32]Mode{1: PR, 2: EX} {
		table := withCached(t, level, PR)
		try(table, 3, 1, CR)
		try(table, 2, 1, NL)
		table.Convert(2, ConvertRequest{ID: 1, Mode: CW, Flags: NoQueue})
		table.Convert(1, ConvertRequest{ID: 1, Mode: EX})
		table.Unlock(3, UnlockRequest{ID: 1})
		if r := table.Cancel(1, 1); r.Mode != want {
			t.Errorf("level %d: %+v", level, r)
		}
	}
}

// TestEarlyCallbacks_deadlock: a conversion that will be refused asks no holder to give way.
func TestEarlyCallbacks_deadlock(t *testing.T) {
	table := opened(t, 3)
	for s := range Session(3) {
		try(table, s+1, 1, PR)
	}
	table.Convert(1, ConvertRequest{ID: 1, Mode: PW})
	for flags, want := range map[Flags]int{0: 0, NoDlckWt: 1} {
		if events := table.EarlyCallbacks(2, 1, 0, nil, EX, flags, nil); len(events) != want {
			t.Errorf("flags %#x: %v", flags, events)
		}
	}
}

// TestRangeTest_servedRoom: from level 2 on the sessions of a lockspace share a 32nd of what is free for delegated files.
func TestRangeTest_servedRoom(t *testing.T) {
	for level, want := range map[uint32]uint32{1: 0, 2: 1 + 100} {
		table := opened(t, 2)
		table.SetLevel(level)
		table.limits.Locks = 1 + 100*2*reservePart
		table.Lock(1, LockRequest{ID: 1, Lockspace: 1, Name: []byte("delegation of f"), Mode: EX})
		for name, want := range map[string]uint32{"f": want, "other": 0} {
			if r := table.RangeTest(1, RangeRequest{Lockspace: 1, Name: []byte(name)}); r.Outcome != Granted || r.Number != want {
				t.Errorf("level %d, file %s: %+v, want number %d", level, name, r, want)
			}
		}
	}
}

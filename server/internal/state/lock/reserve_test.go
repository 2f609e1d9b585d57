package lock

import (
	"fmt"
	"testing"

	"lock_gulmd/server/internal/state/byterange"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
)

// filler takes new locks on new resources.
type filler struct {
	*Table
	last ID
}

// fill takes locks until one is refused, or most are granted.
func (f *filler) fill(s Session, flags Flags, most int) (granted int, why reason.Reason) {
	for ; granted < most; granted++ {
		f.last++
		if r := f.Lock(s, LockRequest{ID: f.last, Lockspace: 1, Name: fmt.Append(nil, f.last), Mode: EX, Flags: flags}); r.Outcome != Granted {
			return granted, r.Reason
		}
	}
	return granted, reason.None
}

func limited(t *testing.T, level uint32, limits Limits) *filler {
	table := opened(t, 3)
	table.SetLevel(level)
	table.SetLimits(limits)
	return &filler{Table: table}
}

// TestReserve: from level 2 on the last 32nd of both limits is for nodes that hold little.
func TestReserve(t *testing.T) {
	for want, limits := range map[reason.Reason]Limits{reason.MaxLocks: {Locks: 320, Resources: 320}, reason.MaxResources: {Locks: 1000, Resources: 320}} {
		for level, first := range map[uint32]int{1: 320, 2: 310} {
			f := limited(t, level, limits)
			if n, why := f.fill(1, 0, 1000); n != first || why != want {
				t.Errorf("%+v, level %d: the first node gets %d locks, then %v", limits, level, n, why)
			}
			if p := f.Pressure(); !p.Resources {
				t.Errorf("%+v, level %d: %+v", limits, level, p)
			}
			f.Open(4, member.NodeID{Node: "1", Incarnation: 1})
			f.Join(4, JoinRequest{Name: []byte("gfs")})
			if n, why := f.fill(4, 0, 1000); n != 0 || why != want {
				t.Errorf("%+v, level %d: another session of the first node gets %d locks, then %v", limits, level, n, why)
			}
			if n, why := f.fill(2, 0, 1000); n != 320-first || why != want {
				t.Errorf("%+v, level %d: the second node gets %d locks, then %v", limits, level, n, why)
			}
		}
	}
}

// TestReserve_TwoLargeHolders: two nodes together cannot take the reserve either.
func TestReserve_TwoLargeHolders(t *testing.T) {
	f := limited(t, 2, Limits{Locks: 320})
	for range 200 {
		f.fill(1, 0, 1)
		f.fill(2, 0, 1)
	}
	if n, _ := f.fill(3, 0, 1000); n != 10 {
		t.Errorf("the third node gets %d locks", n)
	}
}

// TestReserve_Ranges: byte ranges count as locks do.
func TestReserve_Ranges(t *testing.T) {
	f := limited(t, 2, Limits{Locks: 320})
	granted := 0
	for i := range uint64(400) {
		req := RangeRequest{Lockspace: 1, Name: []byte("f"), Owner: 1, Span: byterange.Span{Start: 2 * i, End: 2 * i}, Flags: NoQueue}
		if f.RangeLock(1, req).Outcome == Granted {
			granted++
		}
	}
	if n, _ := f.fill(2, 0, 1000); granted != 310 || n != 10 {
		t.Errorf("%d ranges, and %d locks for another node", granted, n)
	}
}

// TestReserve_RecoveryPasses: a journal replay passes both limits, also where they are small.
func TestReserve_RecoveryPasses(t *testing.T) {
	for level, want := range map[uint32]int{1: 0, 2: 100} {
		f := limited(t, level, Limits{Locks: 16, Resources: 16})
		f.fill(1, 0, 1000)
		f.fill(2, 0, 1000)
		if n, why := f.fill(1, Recovery, 100); n != want {
			t.Errorf("level %d: %d locks of a replay, then %v", level, n, why)
		}
	}
}

// TestReserve_Downgrade: giving up a part of a range may use the reserve, since its owner takes no refusal. Taking more may not.
func TestReserve_Downgrade(t *testing.T) {
	f := limited(t, 2, Limits{Locks: 128})
	lock := func(owner, start, end uint64, kind byterange.Kind) reason.Reason {
		span := byterange.Span{Start: start, End: end, Kind: kind}
		return f.RangeLock(1, RangeRequest{Lockspace: 1, Name: []byte("f"), Owner: owner, Span: span, Flags: NoQueue}).Reason
	}
	lock(1, 0, 99, byterange.Write)
	lock(1, 200, 299, byterange.Read)
	f.fill(1, 0, 1000)
	for _, x := range []struct {
		what              string
		owner, start, end uint64
		kind              byterange.Kind
		want              reason.Reason
	}{
		{"upgrade", 1, 210, 219, byterange.Write, reason.MaxLocks},
		{"another owner", 2, 210, 219, byterange.Read, reason.MaxLocks},
		{"beyond the end", 1, 90, 100, byterange.Read, reason.MaxLocks},
		{"downgrade", 1, 10, 19, byterange.Read, reason.None},
		{"second downgrade", 1, 30, 39, byterange.Read, reason.None},
		{"downgrade in a full table", 1, 50, 59, byterange.Read, reason.MaxLocks},
	} {
		if got := lock(x.owner, x.start, x.end, x.kind); got != x.want {
			t.Errorf("%s: %v, want %v", x.what, got, x.want)
		}
	}
}

package lock

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"unsafe"

	"lock_gulmd/cmd/proctest"
)

// sequence asks the twins for one operation after the other on a resource r with a value block, and
// compares them at the end.
func sequence(t *testing.T, what string, ops ...func(engine) Reply) {
	t.Helper()
	w, err := newTwins(world{sessions: 3}, nil)
	prepare := func(e engine) Reply {
		e.Lock(3, LockRequest{ID: 9, Lockspace: 1, Name: []byte("r"), Mode: EX})
		return e.Convert(3, ConvertRequest{ID: 9, Mode: NL, Flags: ValBlk, Value: []byte("old")})
	}
	for _, do := range append([]func(engine) Reply{prepare}, ops...) {
		if err == nil {
			err = w.do(op{verb: what, do: do})
		}
	}
	if err == nil && !reflect.DeepEqual(snapshotOf(w.plain), w.naive.snapshot()) {
		err = fmt.Errorf("the tables differ: %s", diff(w.naive.snapshot(), snapshotOf(w.plain)))
	}
	if err != nil {
		t.Fatalf("%s: %v", what, err)
	}
}

func lockOp(s Session, m Mode, f Flags) func(engine) Reply {
	return func(e engine) Reply {
		return e.Lock(s, LockRequest{ID: 1, Lockspace: 1, Name: []byte("r"), Mode: m, Flags: f})
	}
}

func convertOp(s Session, m Mode, f Flags) func(engine) Reply {
	return func(e engine) Reply {
		return e.Convert(s, ConvertRequest{ID: 1, Mode: m, Flags: f, Value: []byte("new")})
	}
}

func unlockOp(s Session, f Flags) func(engine) Reply {
	return func(e engine) Reply { return e.Unlock(s, UnlockRequest{ID: 1, Flags: f, Value: []byte("last")}) }
}

// TestEveryMode asks for each mode, with each flag, beside each holder: as a new lock and as a
// conversion from each mode. What waits is granted later, and ends with each flag of an unlock.
func TestEveryMode(t *testing.T) {
	flags := []Flags{0, NoQueue | NoQueueBast, ValBlk | IvValBlk}
	for bit := range 32 {
		// Bits that mean nothing are all rejected alike.
		if proctest.Full() || (lockFlags|convertFlags|unlockFlags|1<<31)&(1<<bit) != 0 {
			flags = append(flags, 1<<bit)
		}
	}
	for _, f := range flags {
		for n := range modes * modes * modes {
			other, from, to := Mode(n%modes), Mode(n/modes%modes), Mode(n/modes/modes)
			what := fmt.Sprintf("%v to %v beside %v, flags %#x", from, to, other, uint32(f))
			sequence(t, what, lockOp(1, from, 0), lockOp(2, other, NoQueue), convertOp(1, to, f), unlockOp(2, 0), unlockOp(1, f))
			if from == NL {
				sequence(t, "new, "+what, lockOp(2, other, 0), lockOp(1, to, f), unlockOp(2, f), unlockOp(1, 0))
			}
		}
	}
}

// TestEveryTwoConversions queues two conversions behind a third holder: each from and to of both.
func TestEveryTwoConversions(t *testing.T) {
	for n := range modes * modes * modes * modes * modes {
		pick := func() Mode { m := Mode(n % modes); n /= modes; return m }
		from1, to1, from2, to2, third := pick(), pick(), pick(), pick(), pick()
		if !fits(from1, from2) || !fits(from1, third) || !fits(from2, third) {
			continue
		}
		what := fmt.Sprintf("%v to %v, then %v to %v beside %v", from1, to1, from2, to2, third)
		sequence(t, what, lockOp(1, from1, 0), lockOp(2, from2, 0), lockOp(3, third, 0), convertOp(1, to1, 0), convertOp(2, to2, 0), unlockOp(3, 0))
	}
}

// TestCallersBytes changes what was given and what was returned: the table must not see it.
func TestCallersBytes(t *testing.T) {
	table := opened(t, 1)
	name, value := []byte("r"), []byte("mine")
	table.Lock(1, LockRequest{ID: 1, Lockspace: 1, Name: name, Mode: EX})
	table.Convert(1, ConvertRequest{ID: 1, Mode: PR, Flags: ValBlk, Value: value})
	name[0], value[0] = 'X', 'X'
	convert(table, 1, PR, ValBlk).Value[1] = 'X'
	if got := convert(table, 1, PR, ValBlk).Value; !strings.HasPrefix(string(got), "mine\x00") {
		t.Errorf("read %q", got)
	}
	if _, ok := table.resource(1, []byte("r")); !ok {
		t.Error("the name has changed")
	}
}

// TestRecord_size: what only few locks need is not in every record.
func TestRecord_size(t *testing.T) {
	if size := unsafe.Sizeof(lockRecord{}); size > 88 {
		t.Errorf("a lock takes %d bytes", size)
	}
}

package session

import (
	"context"
	"errors"
	"fmt"

	"lock_gulmd/client/internal/core"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/ranges"
)

// MaxOffset is the last offset of a file.
const MaxOffset = ranges.Max

// RangeOwner is the owner of byte ranges within a Node: a process, by its number (POSIX locks), or an open file, by a number of
// NewRangeOwner (locks of open file descriptions, flock).
type RangeOwner uint64

// ofNode marks the owners of NewRangeOwner.
const ofNode RangeOwner = 1 << 63

// RangeKind says whether a range is held to read or to write.
type RangeKind uint8

// The kinds. 0 is none, so that a range whose kind was forgotten is rejected.
const (
	RangeRead RangeKind = iota + 1
	RangeWrite
)

// String returns "read" or "write".
func (k RangeKind) String() string {
	switch k {
	case RangeRead:
		return "read"
	case RangeWrite:
		return "write"
	}
	return fmt.Sprintf("RangeKind(%d)", uint8(k))
}

// mode returns the mode that means the kind in requests.
func (k RangeKind) mode() gulmv1.Mode {
	if k == RangeRead {
		return gulmv1.Mode_MODE_PR
	}
	return gulmv1.Mode_MODE_EX
}

// Range is a range of bytes of one owner.
type Range struct {
	Owner      RangeOwner
	Start, End uint64
	Kind       RangeKind
}

// String returns the range as in "10-19 write".
func (r Range) String() string {
	if r.End == MaxOffset {
		return fmt.Sprintf("%d- %v", r.Start, r.Kind)
	}
	return fmt.Sprintf("%d-%d %v", r.Start, r.End, r.Kind)
}

// RangeConflict is a held range that blocks a request for another one.
type RangeConflict struct {
	Range
	Node     string
	Session  uint64
	Retained bool
}

// NewRangeOwner returns a new owner, for an open file.
func (n *Node) NewRangeOwner() RangeOwner {
	n.core.Mu.Lock()
	defer n.core.Mu.Unlock()
	n.owners++
	return ofNode | RangeOwner(max(n.core.Numbers.First, 1)-1+n.owners) // above those of an earlier process
}

// RangeLock takes a byte range of the file of this name, 1 to 255 bytes, and waits for it as fcntl(F_SETLKW) does.
func (ls *Lockspace) RangeLock(ctx context.Context, name string, r Range, options ...Option) (token uint64, err error) {
	return ls.rangeLock(ctx, name, r, 0, options...)
}

// TryRangeLock is RangeLock without waiting for other owners: ErrTryFailed if the range is not free.
func (ls *Lockspace) TryRangeLock(ctx context.Context, name string, r Range) (token uint64, err error) {
	return ls.rangeLock(ctx, name, r, noQueue)
}

// RangeUnlock unlocks the bytes of the range that the owner holds, if any; r.Kind is ignored.
func (ls *Lockspace) RangeUnlock(ctx context.Context, name string, r Range) error {
	return ls.rangeUnlock(ctx, name, r, 0)
}

// RangeTest returns the ranges of other owners that conflict with a range, by start and owner.
func (ls *Lockspace) RangeTest(ctx context.Context, name string, r Range) ([]RangeConflict, error) {
	return ls.rangeTest(ctx, name, r, 0)
}

// RangeClose unlocks all ranges of an owner in a file, as the kernel does when a process closes it.
func (ls *Lockspace) RangeClose(ctx context.Context, name string, owner RangeOwner) error {
	if name == "" {
		return gulmerr.New(ErrInvalid, "close ranges in lockspace %q: a name has 1 to %d bytes", ls.name, core.MaxName)
	}
	return ls.rangeClose(ctx, name, owner)
}

// RangeCloseAll unlocks all ranges and flock locks of an owner in the lockspace, when the process has ended or the open file is closed.
func (ls *Lockspace) RangeCloseAll(ctx context.Context, owner RangeOwner) error {
	return ls.rangeClose(ctx, "", owner)
}

// Flock locks a whole file as flock(2) does, and waits for it: shared with RangeRead, else exclusive.
func (ls *Lockspace) Flock(
	ctx context.Context, name string, owner RangeOwner, kind RangeKind, options ...Option,
) (token uint64, err error) {
	return ls.rangeLock(ctx, name, Range{Owner: owner, End: MaxOffset, Kind: kind}, rangeFlock, options...)
}

// TryFlock is Flock without waiting for other owners (LOCK_NB): ErrTryFailed if the file is not free.
func (ls *Lockspace) TryFlock(ctx context.Context, name string, owner RangeOwner, kind RangeKind) (token uint64, err error) {
	return ls.rangeLock(ctx, name, Range{Owner: owner, End: MaxOffset, Kind: kind}, rangeFlock|noQueue)
}

// Funlock unlocks what Flock has locked (LOCK_UN).
func (ls *Lockspace) Funlock(ctx context.Context, name string, owner RangeOwner) error {
	return ls.rangeUnlock(ctx, name, Range{Owner: owner, End: MaxOffset}, rangeFlock)
}

// FlockTest is RangeTest for Flock.
func (ls *Lockspace) FlockTest(ctx context.Context, name string, owner RangeOwner, kind RangeKind) ([]RangeConflict, error) {
	return ls.rangeTest(ctx, name, Range{Owner: owner, End: MaxOffset, Kind: kind}, rangeFlock)
}

// rangeFlock marks the requests of flock.
const rangeFlock = Flag(gulmv1.RangeFlag_RANGE_FLAG_FLOCK)

// errRangeWritesBack rejects a range that would leave the node without OnGiveBack, whose arguments cannot describe one.
var errRangeWritesBack = gulmerr.New(ErrInvalid, "Cache.OnGiveBack is not called for byte ranges and Flock: use a lockspace without it for them")

// wrapRange adds the operation and the range to an error.
func (ls *Lockspace) wrapRange(operation, name string, r Range, err error) error {
	return fmt.Errorf("%s range %v of %q in lockspace %q: %w", operation, r, name, ls.name, err)
}

// rangeMessage returns a request about a range, or what is wrong with the range.
func rangeMessage(op gulmv1.Op, name string, r Range, flags Flag) (*gulmv1.Request, error) {
	hasKind := op == gulmv1.Op_OP_RANGE_LOCK || op == gulmv1.Op_OP_RANGE_TEST
	switch {
	case len(name) > core.MaxName || name == "" && op != gulmv1.Op_OP_RANGE_CLOSE:
		return nil, gulmerr.New(ErrInvalid, "name has %d bytes, must be 1 to %d", len(name), core.MaxName)
	case r.Start > r.End || r.End > MaxOffset:
		return nil, gulmerr.New(ErrInvalid, "start and end must be 0 to %d, and start not greater than end", uint64(MaxOffset))
	case hasKind && r.Kind != RangeRead && r.Kind != RangeWrite:
		return nil, gulmerr.New(ErrInvalid, "the kind is %d: set it to RangeRead or RangeWrite", r.Kind)
	}

	m := &gulmv1.Request{
		Op: op, Name: []byte(name), Flags: uint32(flags), RangeOwner: uint64(r.Owner), RangeStart: r.Start, RangeEnd: r.End,
	}
	if hasKind {
		m.Mode = r.Kind.mode()
	}
	return m, nil
}

func (ls *Lockspace) rangeUnlock(ctx context.Context, name string, r Range, flags Flag) error {
	msg, err := rangeMessage(gulmv1.Op_OP_RANGE_UNLOCK, name, Range{Owner: r.Owner, Start: r.Start, End: r.End}, flags)
	if err == nil {
		_, err = ls.askForRanges(ctx, msg, gulmv1.Outcome_OUTCOME_UNLOCKED, func(f *file) { f.unlock(r) }, nil)
	}
	if err != nil {
		return ls.wrapRange("unlock", name, r, err)
	}
	return nil
}

// rangeTest fetches all conflicts of a range.
func (ls *Lockspace) rangeTest(ctx context.Context, name string, r Range, flags Flag) ([]RangeConflict, error) {
	found, err := ls.fetchConflicts(ctx, name, r, flags)
	for isDelegated(err) {
		var keeper *Lock
		keeper, err = ls.recall(ctx, name, noQueue)
		switch {
		case err == nil:
			found, err = ls.fetchConflicts(ctx, name, r, flags)
			_ = keeper.Unlock() // fails only when the session is over
		case errors.Is(err, ErrTryFailed):
			found, err = ls.delegates(ctx, name)
		}
	}
	if err == nil {
		err = ls.node.core.Live.Wait(ctx) // the answer may be that of this node
	}
	if err != nil {
		return nil, ls.wrapRange("test", name, r, err)
	}
	return found, nil
}

// fetchConflicts fetches the conflicts page by page.
func (ls *Lockspace) fetchConflicts(ctx context.Context, name string, r Range, flags Flag) (found []RangeConflict, err error) {
	var next *gulmv1.RangePosition
	for {
		msg, err := rangeMessage(gulmv1.Op_OP_RANGE_TEST, name, r, flags)
		if err != nil {
			return nil, err
		}
		msg.RangeAfter = next

		reply, err := ls.askForRanges(ctx, msg, gulmv1.Outcome_OUTCOME_GRANTED, func(f *file) { found = f.conflicts(r) }, nil)
		switch {
		case err == nil:
			return found, nil
		case reply.GetReason() != core.ReasonTryFailed:
			return nil, err
		}
		for _, c := range reply.GetConflicts() {
			found = append(found, conflictFromWire(c))
		}
		if !reply.GetMore() {
			return found, nil
		}
		after := next
		next = reply.GetRangeNext()
		// An application sees no level at its login. Below level 6 it would get the first page forever.
		if next.GetStart() == after.GetStart() && next.GetToken() == after.GetToken() {
			return nil, gulmerr.New(gulmerr.ErrVersion, "the lock servers do not continue the list of conflicts: finish their upgrade")
		}
	}
}

func conflictFromWire(c *gulmv1.RangeConflict) RangeConflict {
	kind := RangeWrite
	if c.GetMode() == gulmv1.Mode_MODE_PR {
		kind = RangeRead
	}
	return RangeConflict{
		Range: Range{RangeOwner(c.GetOwner()), c.GetStart(), c.GetEnd(), kind}, Node: c.GetNode(), Session: c.GetSession(),
		Retained: c.GetRetained(),
	}
}

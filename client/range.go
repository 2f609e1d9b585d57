package client

import (
	"context"
	"fmt"

	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/internal/locks"
	"lock_gulmd/client/internal/rangelock"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/ranges"
)

// MaxOffset is the last offset of a file. A range that ends there has no end.
const MaxOffset = ranges.Max

// RangeOwner is the owner of byte ranges within a Node: a process, by its number (POSIX locks), or
// an open file, by a number of NewRangeOwner (locks of open file descriptions, flock). Owners of
// different Nodes are always different.
type RangeOwner uint64

// RangeKind says whether a range is held to read or to write.
type RangeKind uint8

// The kinds. A range to write conflicts with all overlapping ranges of other owners, a range to
// read only with those to write. The zero value is no kind: calls that need one return ErrInvalid for it.
const (
	RangeRead  RangeKind = RangeKind(rangelock.Read)
	RangeWrite RangeKind = RangeKind(rangelock.Write)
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

// Range is a range of bytes of one owner.
type Range struct {
	Owner RangeOwner
	// Start and End are the first and the last offset, 0 to MaxOffset.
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
	// Node and Session are the owner's. Node is "" if it is not known any more.
	Node    string
	Session uint64
	// Retained: the owner's node has failed or withdrawn, and the range is retained.
	Retained bool
}

// NewRangeOwner returns a new owner, for an open file. Owners that the caller chooses itself must
// be below 1<<63.
func (n *Node) NewRangeOwner() RangeOwner { return RangeOwner(n.ranges.NewOwner()) }

// RangeLock takes a byte range of the file of this name, 1 to 255 bytes, and waits for it as
// fcntl(F_SETLKW) does. The new range replaces what the owner held there: ranges are split and
// joined. A file and a resource of the same name have nothing to do with each other. RangeLock
// returns the token of the grant.
//
// As on Linux, a range is granted as soon as no other owner holds a conflicting one, also if others
// have waited longer. See JoinOptions.FairRanges for the alternative.
//
// The options are WithTimeout and NoVictim; others are ErrInvalid. r.Owner is the same owner as
// that of WithOwner: a deadlock over locks and ranges is detected, too. In a lockspace with Cache.OnGiveBack, every request is ErrInvalid.
//
// Errors: ErrDeadlock (EDEADLK) if the owner would wait for itself, at once or, behind hundreds of ranges, within seconds;
// ErrTimedOut; ErrLimit; ErrInvalid; ErrNoLockspace if the lockspace was left; what ended the session; ctx's.
//
// After an error the owner holds what it held before. If ctx ends first, the request is withdrawn. RangeLock waits up to 100 ms for
// the answer, and succeeds if the range was granted before. A grant that arrives later is undone in the background.
//
// Only a downgrade, a request to read bytes that the owner holds for writing, cannot be undone. It waits for the answer until the node's locks are
// lost. Then the error matches ErrLost and ErrDemoted: the owner still holds those bytes, but may only read them.
func (ls *Lockspace) RangeLock(ctx context.Context, name string, r Range, options ...Option) (token uint64, err error) {
	return ls.rangeLock(ctx, name, r, 0, options...)
}

// TryRangeLock is RangeLock without waiting for other owners: ErrTryFailed if the range is not
// free.
func (ls *Lockspace) TryRangeLock(ctx context.Context, name string, r Range) (token uint64, err error) {
	return ls.rangeLock(ctx, name, r, locks.NoQueue)
}

// RangeUnlock unlocks the bytes of the range that the owner holds, if any; r.Kind is ignored.
// Errors: ErrLimit if a range would be split and no more are allowed; ErrInvalid; ErrNoLockspace;
// ctx's, after which the request goes on; what ended the session.
func (ls *Lockspace) RangeUnlock(ctx context.Context, name string, r Range) error {
	return ls.rangeUnlock(ctx, name, r, 0)
}

// RangeTest returns the ranges of other owners that conflict with a range, by start and owner.
// Waiting requests are not among them, though RangeLock may wait for them after a join with
// FairRanges. Some hundred conflicts are fetched at a time; they may change in between.
// Errors: ErrInvalid; ErrNoLockspace; ctx's; what ended the session.
func (ls *Lockspace) RangeTest(ctx context.Context, name string, r Range) ([]RangeConflict, error) {
	return ls.rangeTest(ctx, name, r, 0)
}

// RangeClose unlocks all ranges of an owner in a file, as the kernel does when a process closes it.
// Calls that wait for a range there fail with gulmerr.ErrCanceled. Errors as for RangeUnlock,
// without ErrLimit.
func (ls *Lockspace) RangeClose(ctx context.Context, name string, owner RangeOwner) error {
	if name == "" {
		return gulmerr.New(ErrInvalid, "close ranges in lockspace %q: a name has 1 to %d bytes", ls.name, core.MaxName)
	}
	return ls.rangeClose(ctx, name, owner)
}

// RangeCloseAll unlocks all ranges and flock locks of an owner in the lockspace, when the process
// has ended or the open file is closed. See RangeClose.
func (ls *Lockspace) RangeCloseAll(ctx context.Context, owner RangeOwner) error {
	return ls.rangeClose(ctx, "", owner)
}

// Flock locks a whole file as flock(2) does, and waits for it: shared with RangeRead, exclusive
// with RangeWrite. Such locks do not conflict with ranges of the file. The owner is an open file.
//
// Changing the kind is not atomic, as on Linux: the old lock is unlocked first. If the new one is
// not granted, the owner has none. Options and errors as for RangeLock.
func (ls *Lockspace) Flock(
	ctx context.Context, name string, owner RangeOwner, kind RangeKind, options ...Option,
) (token uint64, err error) {
	return ls.rangeLock(ctx, name, Range{Owner: owner, End: MaxOffset, Kind: kind}, rangelock.Flock, options...)
}

// TryFlock is Flock without waiting for other owners (LOCK_NB): ErrTryFailed if the file is not
// free. If the owner had a lock of the other kind, it has none then.
func (ls *Lockspace) TryFlock(ctx context.Context, name string, owner RangeOwner, kind RangeKind) (token uint64, err error) {
	return ls.rangeLock(ctx, name, Range{Owner: owner, End: MaxOffset, Kind: kind}, rangelock.Flock|locks.NoQueue)
}

// Funlock unlocks what Flock has locked (LOCK_UN). Errors as for RangeUnlock.
func (ls *Lockspace) Funlock(ctx context.Context, name string, owner RangeOwner) error {
	return ls.rangeUnlock(ctx, name, Range{Owner: owner, End: MaxOffset}, rangelock.Flock)
}

// FlockTest is RangeTest for Flock.
func (ls *Lockspace) FlockTest(ctx context.Context, name string, owner RangeOwner, kind RangeKind) ([]RangeConflict, error) {
	return ls.rangeTest(ctx, name, Range{Owner: owner, End: MaxOffset, Kind: kind}, rangelock.Flock)
}

// inner returns the range as package rangelock has it.
func (r Range) inner() rangelock.Range {
	return rangelock.Range{Owner: rangelock.Owner(r.Owner), Start: r.Start, End: r.End, Kind: rangelock.Kind(r.Kind)}
}

func (ls *Lockspace) rangeLock(ctx context.Context, name string, r Range, flags locks.Flag, options ...Option) (uint64, error) {
	token, err := ls.ranges.Lock(ctx, name, r.inner(), flags, gather(options))
	return token, ls.wrapRange("lock", name, r, err)
}

func (ls *Lockspace) rangeUnlock(ctx context.Context, name string, r Range, flags locks.Flag) error {
	return ls.wrapRange("unlock", name, r, ls.ranges.Unlock(ctx, name, r.inner(), flags))
}

func (ls *Lockspace) rangeTest(ctx context.Context, name string, r Range, flags locks.Flag) (found []RangeConflict, _ error) {
	conflicts, err := ls.ranges.Test(ctx, name, r.inner(), flags)
	for _, c := range conflicts {
		found = append(found, RangeConflict{Range{RangeOwner(c.Owner), c.Start, c.End, RangeKind(c.Kind)}, c.Node, c.Session, c.Retained})
	}
	return found, ls.wrapRange("test", name, r, err)
}

func (ls *Lockspace) rangeClose(ctx context.Context, name string, owner RangeOwner) error {
	if err := ls.ranges.Close(ctx, name, rangelock.Owner(owner)); err != nil {
		return fmt.Errorf("close ranges of owner %d of %q in lockspace %q: %w", owner, name, ls.name, err)
	}
	return nil
}

// wrapRange adds the operation and the range to an error, unless that is nil.
func (ls *Lockspace) wrapRange(operation, name string, r Range, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s range %v of %q in lockspace %q: %w", operation, r, name, ls.name, err)
}

package client

import (
	"context"

	"lock_gulmd/client/internal/session"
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
	RangeRead  RangeKind = RangeKind(session.RangeRead)
	RangeWrite RangeKind = RangeKind(session.RangeWrite)
)

// String returns "read" or "write".
func (k RangeKind) String() string { return session.RangeKind(k).String() }

// Range is a range of bytes of one owner.
type Range struct {
	Owner RangeOwner
	// Start and End are the first and the last offset, 0 to MaxOffset.
	Start, End uint64
	Kind       RangeKind
}

// String returns the range as in "10-19 write".
func (r Range) String() string { return r.engine().String() }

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
func (n *Node) NewRangeOwner() RangeOwner { return RangeOwner(n.engine().NewRangeOwner()) }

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
	return ls.engine().RangeLock(ctx, name, r.engine(), each(options, Option.engine)...)
}

// TryRangeLock is RangeLock without waiting for other owners: ErrTryFailed if the range is not
// free.
func (ls *Lockspace) TryRangeLock(ctx context.Context, name string, r Range) (token uint64, err error) {
	return ls.engine().TryRangeLock(ctx, name, r.engine())
}

// RangeUnlock unlocks the bytes of the range that the owner holds, if any; r.Kind is ignored.
// Errors: ErrLimit if a range would be split and no more are allowed; ErrInvalid; ErrNoLockspace;
// ctx's, after which the request goes on; what ended the session.
func (ls *Lockspace) RangeUnlock(ctx context.Context, name string, r Range) error {
	return ls.engine().RangeUnlock(ctx, name, r.engine())
}

// RangeTest returns the ranges of other owners that conflict with a range, by start and owner.
// Waiting requests are not among them, though RangeLock may wait for them after a join with
// FairRanges. Some hundred conflicts are fetched at a time; they may change in between.
// Errors: ErrInvalid; ErrNoLockspace; ctx's; what ended the session.
func (ls *Lockspace) RangeTest(ctx context.Context, name string, r Range) ([]RangeConflict, error) {
	conflicts, err := ls.engine().RangeTest(ctx, name, r.engine())
	return each(conflicts, rangeConflictOf), err
}

// RangeClose unlocks all ranges of an owner in a file, as the kernel does when a process closes it.
// Calls that wait for a range there fail with gulmerr.ErrCanceled. Errors as for RangeUnlock,
// without ErrLimit.
func (ls *Lockspace) RangeClose(ctx context.Context, name string, owner RangeOwner) error {
	return ls.engine().RangeClose(ctx, name, session.RangeOwner(owner))
}

// RangeCloseAll unlocks all ranges and flock locks of an owner in the lockspace, when the process
// has ended or the open file is closed. See RangeClose.
func (ls *Lockspace) RangeCloseAll(ctx context.Context, owner RangeOwner) error {
	return ls.engine().RangeCloseAll(ctx, session.RangeOwner(owner))
}

// Flock locks a whole file as flock(2) does, and waits for it: shared with RangeRead, exclusive
// with RangeWrite. Such locks do not conflict with ranges of the file. The owner is an open file.
//
// Changing the kind is not atomic, as on Linux: the old lock is unlocked first. If the new one is
// not granted, the owner has none. Options and errors as for RangeLock.
func (ls *Lockspace) Flock(
	ctx context.Context, name string, owner RangeOwner, kind RangeKind, options ...Option,
) (token uint64, err error) {
	return ls.engine().Flock(ctx, name, session.RangeOwner(owner), session.RangeKind(kind), each(options, Option.engine)...)
}

// TryFlock is Flock without waiting for other owners (LOCK_NB): ErrTryFailed if the file is not
// free. If the owner had a lock of the other kind, it has none then.
func (ls *Lockspace) TryFlock(ctx context.Context, name string, owner RangeOwner, kind RangeKind) (token uint64, err error) {
	return ls.engine().TryFlock(ctx, name, session.RangeOwner(owner), session.RangeKind(kind))
}

// Funlock unlocks what Flock has locked (LOCK_UN). Errors as for RangeUnlock.
func (ls *Lockspace) Funlock(ctx context.Context, name string, owner RangeOwner) error {
	return ls.engine().Funlock(ctx, name, session.RangeOwner(owner))
}

// FlockTest is RangeTest for Flock.
func (ls *Lockspace) FlockTest(ctx context.Context, name string, owner RangeOwner, kind RangeKind) ([]RangeConflict, error) {
	conflicts, err := ls.engine().FlockTest(ctx, name, session.RangeOwner(owner), session.RangeKind(kind))
	return each(conflicts, rangeConflictOf), err
}

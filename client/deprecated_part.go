package client

import (
	"context"
	"errors"
	"fmt"

	"lock_gulmd/client/internal/lockstate"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/ranges"
)

// Part is a part of a key, from its first to its last offset, 0 to MaxOffset. A holder may have several. A grant replaces
// what it had there: parts are split and joined.
//
// A key is used either as a whole or in parts, by all nodes together:
//
//   - While the whole key is held or waited for, StatePart fails with ErrInUse, unless this process has parts of it already.
//   - While there are parts, State waits in Shared and Exclusive until all are gone, and fails with ErrInUse in Deferred.
//   - State does not replace the parts of its own holder: it fails with ErrInUse.
//   - Query shows each process that has parts as one Deferred holder of the whole key.
//
// Parts do not exclude a CW lock that is taken with Lockspace.Lock, or by the library of release 0.1.0.
// Keys with parts have at most 249 bytes.
//
// A mask that is longer than a key matches its parts if it matches the key followed by "\x00parts", as "ab\xff" does for "ab".
// Withdraw rejects it with ErrInvalid while this process has parts of that key. DropExpired releases the retained parts, but
// the key stays retained in Deferred until a mask matches it. Keys of one length avoid both.
//
// Deprecated: Use byte ranges, see [Lockspace.RangeLock].
type Part struct{ Start, End uint64 }

// StatePart brings a part of a key into Shared or Exclusive for a holder, waits as long as ctx allows, and returns the token
// of the grant. With GulmAny, Deferred means Shared. GulmTry is as for State. Other flags change nothing, except GulmNoExp.
//
// Errors leave the holder as it was: ErrInUse, see Part; ErrTryFailed; ErrBusy while another call of the holder waits for a
// part of the key; ErrInvalid, also for GulmNoExp, since retained parts cannot be passed; ErrLimit if more than 256
// processes use the key; gulmerr.ErrCanceled if the key was withdrawn; and those of RangeLock.
//
// Deprecated: Use [Lockspace.RangeLock].
func (g *Gulm) StatePart(ctx context.Context, key string, sub uint64, p Part, state Mode, flags ...GulmFlag) (token uint64, err error) {
	var all GulmFlag
	for _, f := range flags {
		all |= f
	}
	if state == CW && all&GulmAny != 0 {
		state = PR
	}
	switch {
	case state != PR && state != EX:
		err = gulmerr.New(ErrInvalid, "%v is not a state of parts; use PR or EX", state)
	case all&GulmNoExp != 0:
		err = gulmerr.New(ErrInvalid, "GulmNoExp is not supported for parts")
	default:
		err = p.check(key)
	}
	if err == nil {
		token, err = g.lockPart(ctx, key, p.asRange(sub, state), all&GulmTry != 0)
	}
	return token, g.wrapPart("lock", key, p, err)
}

// UnlockPart gives up what a holder has of a part, if anything. Errors: ErrInUse if it has the whole key; and those of
// RangeUnlock. After ErrLost or the end of ctx, call it again: until then the key may count as used in parts.
//
// Deprecated: Use [Lockspace.RangeUnlock].
func (g *Gulm) UnlockPart(ctx context.Context, key string, sub uint64, p Part) error {
	err := p.check(key)
	if err == nil && g.heldLock(key, sub) != nil {
		err = gulmerr.New(ErrInUse, "the holder has the whole key")
	}
	if err == nil {
		err = g.unlockPart(ctx, key, p.asRange(sub, EX))
	}
	return g.wrapPart("unlock", key, p, err)
}

// QueryPart is Query for a part: it returns the conflicting holders of the whole key, then those of parts by start.
//
// Deprecated: Use [Lockspace.RangeTest].
func (g *Gulm) QueryPart(ctx context.Context, key string, sub uint64, p Part, state Mode) (found []GulmHolder, more bool, err error) {
	var spans []RangeConflict
	if err = p.check(key); err == nil {
		found, more, err = g.wholeHolders(ctx, key, sub, state)
	}
	if err == nil && state != NL {
		spans, err = g.space.RangeTest(ctx, ranges.Parts(key), p.asRange(sub, state))
	}
	if err != nil {
		return nil, false, g.wrapPart("query", key, p, err)
	}
	for _, r := range spans {
		found = append(found, GulmHolder{
			Node: r.Node, Session: r.Session, Sub: uint64(r.Owner), State: Mode(r.Kind.mode()), Retained: r.Retained,
			Start: r.Start, End: r.End, Frozen: r.Retained,
		})
	}
	return found, more, nil
}

// check returns why there is no such part of a key.
func (p Part) check(key string) error {
	if longest := maxName - len(ranges.Parts("")); key == "" || len(key) > longest {
		return gulmerr.New(ErrInvalid, "the key has %d bytes; with parts it must have 1 to %d", len(key), longest)
	}
	if p.Start > p.End || p.End > MaxOffset {
		return gulmerr.New(ErrInvalid, "start and end must be 0 to %d, and start not greater than end", uint64(MaxOffset))
	}
	return nil
}

func (p Part) asRange(sub uint64, state Mode) Range {
	r := Range{Owner: RangeOwner(sub), Start: p.Start, End: p.End, Kind: RangeWrite}
	if state == PR {
		r.Kind = RangeRead
	}
	return r
}

// wrapPart adds the operation and the part to an error, if there is one.
func (g *Gulm) wrapPart(operation, key string, p Part, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s %d-%d of %q in lockspace %q: %w", operation, p.Start, p.End, key, g.space.name, err)
}

// lockPart takes a range of the key's file under the guard.
func (g *Gulm) lockPart(ctx context.Context, key string, r Range, try bool) (token uint64, err error) {
	k, done := g.useParts(key)
	defer done()
	if !k.begin(r.Owner) {
		return 0, ErrBusy
	}
	ctx = lockstate.Patient(ctx) // releaseGuard asks the servers which parts are left
	guard, err := k.takeGuard(ctx)
	switch {
	case err != nil:
	case try:
		token, err = g.space.TryRangeLock(ctx, ranges.Parts(key), r)
	default:
		token, err = g.space.RangeLock(ctx, ranges.Parts(key), r)
	}
	if err == nil && guard.Mode() == NL { // withdrawn just before the request
		token, err = 0, errors.Join(gulmerr.ErrCanceled, g.space.RangeUnlock(context.WithoutCancel(ctx), ranges.Parts(key), r))
	}
	k.end(r.Owner, err != nil)
	_ = k.releaseGuard() // a guard that stays only makes others wait, until the next call
	return token, err
}

func (g *Gulm) unlockPart(ctx context.Context, key string, r Range) error {
	k, done := g.useParts(key)
	defer done()
	if err := g.space.RangeUnlock(ctx, ranges.Parts(key), r); err != nil {
		return err
	}
	k.noteUnlock()
	return k.releaseGuard()
}

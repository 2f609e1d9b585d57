package rangelock

import (
	"context"
	"errors"

	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/internal/locks"
	"lock_gulmd/client/internal/stream"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/ranges"
)

// Owner is client.RangeOwner.
type Owner uint64

// ofNode marks the owners of NewOwner.
const ofNode Owner = 1 << 63

// Kind is client.RangeKind.
type Kind uint8

// The kinds. 0 is none, so that a range whose kind was forgotten is rejected.
const (
	Read Kind = iota + 1
	Write
)

// Range is a range of bytes of one owner.
type Range struct {
	Owner      Owner
	Start, End uint64
	Kind       Kind
}

// Conflict is a held range that blocks a request for another one.
type Conflict struct {
	Range
	Node     string
	Session  uint64
	Retained bool
}

// Flock marks the requests of flock.
const Flock = locks.Flag(gulmv1.RangeFlag_RANGE_FLAG_FLOCK)

// mode returns the mode that means the kind in requests.
func (k Kind) mode() gulmv1.Mode {
	if k == Read {
		return gulmv1.Mode_MODE_PR
	}
	return gulmv1.Mode_MODE_EX
}

// errRangeWritesBack rejects a range that would leave the node without OnGiveBack, whose arguments cannot describe one.
var errRangeWritesBack = gulmerr.New(gulmerr.ErrInvalid, "Cache.OnGiveBack is not called for byte ranges and Flock: use a lockspace without it for them")

// rangeMessage returns a request about a range, or what is wrong with the range.
func rangeMessage(op gulmv1.Op, name string, r Range, flags locks.Flag) (*gulmv1.Request, error) {
	hasKind := op == gulmv1.Op_OP_RANGE_LOCK || op == gulmv1.Op_OP_RANGE_TEST
	switch {
	case len(name) > core.MaxName || name == "" && op != gulmv1.Op_OP_RANGE_CLOSE:
		return nil, gulmerr.New(gulmerr.ErrInvalid, "name has %d bytes, must be 1 to %d", len(name), core.MaxName)
	case r.Start > r.End || r.End > ranges.Max:
		return nil, gulmerr.New(gulmerr.ErrInvalid, "start and end must be 0 to %d, and start not greater than end", uint64(ranges.Max))
	case hasKind && r.Kind != Read && r.Kind != Write:
		return nil, gulmerr.New(gulmerr.ErrInvalid, "the kind is %d: set it to RangeRead or RangeWrite", r.Kind)
	}

	m := &gulmv1.Request{
		Op: op, Name: []byte(name), Flags: uint32(flags), RangeOwner: uint64(r.Owner), RangeStart: r.Start, RangeEnd: r.End,
	}
	if hasKind {
		m.Mode = r.Kind.mode()
	}
	return m, nil
}

// Unlock unlocks the bytes of a range that its owner holds.
func (sp *Space) Unlock(ctx context.Context, name string, r Range, flags locks.Flag) error {
	msg, err := rangeMessage(gulmv1.Op_OP_RANGE_UNLOCK, name, Range{Owner: r.Owner, Start: r.Start, End: r.End}, flags)
	if err == nil {
		_, err = sp.askForRanges(ctx, msg, gulmv1.Outcome_OUTCOME_UNLOCKED, func(f *file) { f.unlock(r) }, nil)
	}
	return err
}

// Test fetches all conflicts of a range.
func (sp *Space) Test(ctx context.Context, name string, r Range, flags locks.Flag) ([]Conflict, error) {
	found, err := sp.fetchConflicts(ctx, name, r, flags)
	for isDelegated(err) {
		var keeper *locks.Lock
		keeper, err = sp.recall(ctx, name, locks.NoQueue)
		switch {
		case err == nil:
			found, err = sp.fetchConflicts(ctx, name, r, flags)
			_ = keeper.Unlock(0, false, nil) // fails only when the session is over
		case errors.Is(err, gulmerr.ErrTryFailed):
			found, err = sp.delegates(ctx, name)
		}
	}
	if err == nil {
		err = sp.table.core.Live.Wait(ctx) // the answer may be that of this node
	}
	if err != nil {
		return nil, err
	}
	return found, nil
}

// fetchConflicts fetches the conflicts page by page.
func (sp *Space) fetchConflicts(ctx context.Context, name string, r Range, flags locks.Flag) (found []Conflict, err error) {
	var next *gulmv1.RangePosition
	for {
		msg, err := rangeMessage(gulmv1.Op_OP_RANGE_TEST, name, r, flags)
		if err != nil {
			return nil, err
		}
		msg.RangeAfter = next

		reply, err := sp.askForRanges(ctx, msg, gulmv1.Outcome_OUTCOME_GRANTED, func(f *file) { found = f.conflicts(r) }, nil)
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

func conflictFromWire(c *gulmv1.RangeConflict) Conflict {
	kind := Write
	if c.GetMode() == gulmv1.Mode_MODE_PR {
		kind = Read
	}
	return Conflict{
		Range: Range{Owner(c.GetOwner()), c.GetStart(), c.GetEnd(), kind}, Node: c.GetNode(), Session: c.GetSession(),
		Retained: c.GetRetained(),
	}
}

// writeTerms adds the options of a call to its request, which has its flags and its owner already.
func writeTerms(msg *gulmv1.Request, ask locks.Terms) error {
	if ask.Flags&^locks.NoVictim != 0 || ask.HasOwner || ask.TellsWait {
		return gulmerr.New(gulmerr.ErrInvalid, "byte ranges have the options WithTimeout and NoVictim only; set the owner in the range")
	}
	flags := msg.GetFlags()
	if err := ask.Write(msg); err != nil {
		return err
	}
	msg.Flags |= flags
	return nil
}

// Close unlocks all ranges of an owner, in one file, or in all files and with flock locks if
// name is empty.
func (sp *Space) Close(ctx context.Context, name string, owner Owner) error {
	msg, err := rangeMessage(gulmv1.Op_OP_RANGE_CLOSE, name, Range{Owner: owner}, 0)
	if err == nil {
		msg.RangeEnd = 0
		_, err = sp.askForRanges(ctx, msg, gulmv1.Outcome_OUTCOME_UNLOCKED, func(f *file) { f.closeOwner(owner) }, func(r *stream.Request) {
			sp.endCallsBefore(r, func(c *call) bool {
				return c.wanted.Owner == owner && (name == "" || name == c.name && c.flags&Flock == 0)
			})
		})
	}
	return err
}

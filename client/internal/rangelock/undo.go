package rangelock

import (
	"time"

	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/internal/locks"
	"lock_gulmd/client/internal/rangebook"
	"lock_gulmd/client/internal/stream"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/ranges"
)

// The book has each request that changes ranges. This file uses it to undo the grants whose callers have got an error.

// beginRange enters a request that locks, unlocks or closes in the book. endRange follows.
func (sp *Space) beginRange(msg *gulmv1.Request) *rangebook.Request {
	r := &rangebook.Request{
		Owner: msg.GetRangeOwner(), File: rangebook.File{Name: string(msg.GetName()), Flock: locks.Flag(msg.GetFlags())&Flock != 0}, Span: spanAfter(msg),
	}
	sp.book.Begin(r)
	return r
}

// endRange closes a request in the book, and undoes the grants that no caller wants any more.
func (sp *Space) endRange(r *rangebook.Request) {
	undo := sp.book.End(r)
	sp.table.core.NoteProgress()
	if sp.table.core.Cause() != nil || sp.core.IsLeft() {
		return
	}
	for _, r := range undo {
		sp.sendUndo(r)
	}
}

// UndoPause is the time after which a rejected undo is repeated. The servers may have had no room to split a range, or
// another session was asking for the file's delegation.
const UndoPause = time.Second

func (sp *Space) sendUndo(r *rangebook.Request) {
	op, flags, want := gulmv1.Op_OP_RANGE_UNLOCK, locks.Flag(0), gulmv1.Outcome_OUTCOME_UNLOCKED
	if r.Span.Mode != ranges.Nothing {
		op, flags, want = gulmv1.Op_OP_RANGE_LOCK, locks.NoQueue, gulmv1.Outcome_OUTCOME_GRANTED
	}
	if r.File.Flock {
		flags |= Flock
	}
	msg, _ := rangeMessage(op, r.File.Name, rangeOf(Owner(r.Owner), r.Span), flags) // it is part of a valid one
	msg.Lockspace = sp.core.Number()
	sp.table.core.Submit(&stream.Request{Msg: msg}, want, func(err error) {
		if err == nil {
			sp.book.Applied(r)
			sp.endRange(r)
			return
		}
		time.AfterFunc(UndoPause, func() {
			sp.table.core.Mu.Lock()
			defer sp.table.core.Mu.Unlock()
			sp.endRange(r)
		})
	})
}

// submitRelease is submit for a request that unlocks or closes.
func (sp *Space) submitRelease(slot *core.Slot, msg *gulmv1.Request, onSuccess func(*stream.Request)) <-chan core.Answer {
	defer slot.Unlock()
	msg.Lockspace = sp.core.Number()
	r, entry := &stream.Request{HasSlot: slot.Use(), Msg: msg}, sp.beginRange(msg)
	return sp.table.core.Submit(r, gulmv1.Outcome_OUTCOME_UNLOCKED, func(err error) {
		defer sp.endRange(entry)
		if err != nil {
			return
		}
		sp.book.Applied(entry)
		if onSuccess != nil {
			onSuccess(r)
		}
	})
}

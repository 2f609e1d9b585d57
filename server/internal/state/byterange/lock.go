package byterange

import (
	"slices"

	"lock_gulmd/server/internal/state/reason"
)

func refuse(r reason.Reason) Reply { return Reply{Reason: r} }

// Lock asks for a range. The reply is Granted, Queued (Step.Grants has it later, unless it is
// cancelled), or Refused with TryFailed, Deadlock, Invalid, MaxLocks, or Limit if the search for
// a deadlock would have taken too long and Step.SearchSteps is 0. A refusal changes nothing, except that an owner loses a
// lock of flock by asking for the other kind.
func (t *Table) Lock(at *Step, req Request) Reply {
	if req.File.Flock {
		req.Start, req.End = 0, Max
	}
	switch {
	case !req.valid(), req.Wait && (req.ID == 0 || t.findWait(req.Owner.Session, req.ID) != 0):
		return refuse(reason.Invalid)
	case req.File.Flock:
		t.dropOtherKind(at, &req)
	}

	file, owner := t.findFile(req.File), t.findOwner(req.Owner)
	q := query{file: file, share: t.findShare(owner, file), Span: req.Span}
	q.turn = req.Fair && req.Wait && (owner == 0 || t.owners.Get(owner).held == 0)
	_, blocking := t.blocker(q)
	isBarred := slices.Contains(t.Barred, req.File.Lockspace) && !req.Held && !t.Covers(req.Owner, req.File, req.Span)
	switch {
	case blocking == 0 && !isBarred:
		return t.grantNew(at, &req, q.share)
	case !req.Wait:
		return refuse(reason.TryFailed)
	case !at.hasRoom(1):
		return refuse(reason.MaxLocks)
	}
	why := t.findDeadlock(owner, q, at.SearchSteps)
	unsearched := why == reason.Limit && at.SearchSteps > 0
	if why != reason.None && !unsearched {
		return refuse(why)
	}

	at.Token++
	t.addWait(t.makeShare(req.Owner, req.File), WaitState{
		Owner: req.Owner, ID: req.ID, Span: req.Span, Order: at.Token, Since: at.Index, Stamp: at.Stamp,
		Timeout: req.Timeout, Turn: q.turn, NoVictim: req.NoVictim, Unsearched: unsearched,
	})
	return Reply{Outcome: Queued}
}

func (o Owner) live() bool { return o.Session != 0 && o.Entry == 0 }

func (r *Request) valid() bool { return r.Owner.live() && r.File.valid() && r.Span.valid() }

// grantNew grants a request that nothing blocks. The share is 0 if its owner has nothing in the
// file yet.
func (t *Table) grantNew(at *Step, req *Request, share uint32) Reply {
	change := t.planHold(share, RangeState{Span: req.Span, Token: at.Token + 1, Stamp: at.Stamp})
	if !at.hasRoom(change.growth()) {
		return refuse(reason.MaxLocks)
	}
	if share == 0 {
		share = t.makeShare(req.Owner, req.File)
	}

	at.Token++
	reply := Reply{Outcome: Granted, Token: at.Token}
	t.grantFreed(at, t.apply(share, &change))
	return reply
}

// dropOtherKind gives up a lock of flock before its owner gets one of the other kind. As on
// Linux the change is not atomic: other owners may be granted between both.
func (t *Table) dropOtherKind(at *Step, req *Request) {
	share := t.findShare(t.findOwner(req.Owner), t.findFile(req.File))
	other := false
	t.eachHeld(share, 0, 0, func(_ uint32, r *heldRange) bool {
		other = r.kind != req.Kind
		return false
	})
	if !other {
		return
	}
	t.Unlock(at, req.Owner, req.File, 0, Max)
	if at.Room >= 0 {
		at.Room++
	}
}

// Unlock gives up what an owner holds between two offsets, of flock the whole lock. The result
// is None, also if the owner holds nothing there, Limit if a range would be split and there is no
// room, or Invalid. What the owner waits for stays.
func (t *Table) Unlock(at *Step, o Owner, f File, start, end uint64) reason.Reason {
	if f.Flock {
		start, end = 0, Max
	}
	if s := (Span{Start: start, End: end}); !o.live() || !f.valid() || !s.valid() {
		return reason.Invalid
	}

	share := t.findShare(t.findOwner(o), t.findFile(f))
	if t.unlockLater(at, share, start, end) {
		return reason.None
	}
	change := t.planDrop(share, start, end)
	if !at.hasRoom(change.growth()) {
		return reason.MaxLocks
	}
	if len(change.removed) > 0 {
		t.grantFreed(at, t.apply(share, &change))
		t.sweepShare(share)
	}
	return reason.None
}

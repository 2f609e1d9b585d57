package lock

import (
	"bytes"
	"slices"

	"lock_gulmd/server/internal/state/byterange"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
)

func (n *naive) Open(s Session, id member.NodeID) {
	if _, open := n.sessions[s]; !open {
		n.sessions[s] = id
	}
}

func (n *naive) Join(s Session, req JoinRequest) Reply {
	if len(req.Name) < 1 || len(req.Name) > 64 || req.Policy > retained.PolicyLease || req.Exclusive && req.Existing {
		return refuse(reason.Invalid)
	}
	if _, open := n.sessions[s]; !open {
		return refuse(reason.NoSession)
	}
	i := slices.IndexFunc(n.spaces, func(sp *SpaceState) bool { return sp.Name == string(req.Name) })
	switch {
	case i >= 0 && req.Exclusive:
		return refuse(reason.Exists)
	case i < 0 && req.Existing:
		return refuse(reason.NoLockspace)
	case i < 0 && n.limits.Lockspaces != 0 && uint64(len(n.spaces)) >= n.limits.Lockspaces:
		return refuse(reason.MaxLockspaces)
	case req.Lease > MaxLease || req.Lease != 0 && req.Policy != retained.PolicyLease:
		return refuse(reason.Lease)
	case i >= 0 && (n.spaces[i].Policy != req.Policy || req.Lease != 0 && req.Lease != n.spaces[i].Lease):
		return refuse(reason.Policy)
	}

	lease := req.Lease
	if i >= 0 {
		lease = n.spaces[i].Lease
	}
	if req.Policy == retained.PolicyLease && (lease == 0 || lease < req.MinLease) {
		return refuse(reason.Lease)
	}
	if i < 0 {
		n.counters.Lockspace++
		i = len(n.spaces)
		n.spaces = append(n.spaces, &SpaceState{
			Number: n.counters.Lockspace, Name: string(req.Name), Policy: req.Policy, Lease: req.Lease, ValueLen: req.ValueLen,
			KeepValues: req.KeepValues, FairRanges: req.FairRanges,
		})
	}
	sp := n.spaces[i]
	if req.ValueLen != 0 && int(req.ValueLen) != sp.valueBytes() {
		return refuse(reason.Policy)
	}
	if !slices.Contains(sp.Members, s) {
		sp.Members = append(sp.Members, s)
		slices.Sort(sp.Members)
		sp.Generation++
	}
	return Reply{Outcome: Joined, Number: sp.Number}
}

// inUse reports whether a session uses a number.
func (n *naive) inUse(s Session, id ID) bool {
	ended := slices.ContainsFunc(n.ended, func(e EndedState) bool { return e.Session == s && e.ID == id })
	return ended || n.lock(s, id) != nil || n.ranges.Find(uint64(s), uint64(id)) != 0
}

func (n *naive) Lock(s Session, req LockRequest) Reply {
	const known = Timeout | Recovery | NoQueue | NoQueueBast | ValBlk | IvValBlk | Persistent | NoDlckWt | HeadQue | NoOrder | AltPR | AltCW |
		Expedite | Orphan | NoCallbacks | Cached
	_, open := n.sessions[s]
	switch {
	case !open:
		return refuse(reason.NoSession)
	case req.ID == 0, req.Mode > EX, len(req.Name) < 1, len(req.Name) > 255, req.Flags&^known != 0,
		req.Flags&Expedite != 0 && (req.Mode != NL || req.Flags&NoQueue != 0),
		(req.Timeout != 0) != (req.Flags&Timeout != 0), n.inUse(s, req.ID):
		return refuse(reason.Invalid)
	case !n.joined(s, req.Lockspace):
		return refuse(reason.NoLockspace)
	}

	i := slices.IndexFunc(n.resources, func(r *naiveResource) bool {
		return r.Lockspace == req.Lockspace && bytes.Equal(r.Name, req.Name)
	})
	if req.Flags&Orphan != 0 {
		return n.adopt(s, i, req)
	}
	most := n.limits.Locks
	if req.Flags&Recovery != 0 {
		most += n.limits.Locks
	}
	if most != 0 && uint64(n.records()) >= most {
		return refuse(reason.MaxLocks)
	}
	r := &naiveResource{
		ResourceState: ResourceState{Lockspace: req.Lockspace, Name: slices.Clone(req.Name)}, space: n.space(req.Lockspace),
	}
	if i >= 0 {
		r = n.resources[i]
	} else if n.limits.Resources != 0 && uint64(len(n.resources)) >= n.limits.Resources {
		return refuse(reason.MaxResources)
	}

	l := &naiveLock{resource: r, LockState: LockState{Session: s, ID: req.ID, Flags: req.Flags, Requested: req.Mode}}
	l.Owner = req.Owner
	mode, status, free := n.grantable(l, true)
	if !free && req.Flags&NoQueue != 0 && n.awaitsAnswer(l) {
		req.Timeout = 1000
		l.Flags |= Timeout
	} else if !free && req.Flags&NoQueue != 0 {
		if req.Flags&NoQueueBast != 0 {
			n.askAll(r.holders(), nil, req.Mode)
		}
		return refuse(reason.TryFailed)
	}
	if i < 0 {
		n.resources = append(n.resources, r)
	}
	n.own(l)
	if free {
		if len(r.queued()) > 0 && req.Flags&Expedite == 0 && (req.Flags&Recovery == 0 || !n.hasPassable(r)) {
			r.Bypasses++
		}
		return n.hold(l, mode, status, nil)
	}
	l.Timeout = req.Timeout
	n.put(l, QueueWaiting)
	n.askAll(r.queues[QueueGranted], l, req.Mode)
	return Reply{Outcome: Queued, Mode: req.Mode}
}

// own makes a lock the newest one of its session.
func (n *naive) own(l *naiveLock) {
	n.counters.Order++
	l.Order = n.counters.Order
	n.locks = slices.DeleteFunc(n.locks, func(x *naiveLock) bool { return x == l })
	n.locks = append(n.locks, l)
}

func (n *naive) adopt(s Session, resource int, req LockRequest) Reply {
	why := reason.NotHeld
	if resource < 0 {
		return refuse(why)
	}
	for _, l := range n.resources[resource].queues[QueueGranted] {
		e := n.entryOf(l)
		if e == nil || e.Until != retained.Adoption || e.Node != n.sessions[s].Node {
			continue
		}
		if l.Granted != req.Mode {
			why = reason.TryFailed
			continue
		}
		l.Session, l.ID, l.Entry, l.Owner, l.Changed = s, req.ID, 0, req.Owner, n.index
		l.Flags = req.Flags&(Persistent|NoCallbacks) | Orphan
		n.own(l)
		n.forgetEntries()
		n.endTurns(l)
		n.askForQueued(l)
		reply := Reply{Outcome: Granted, Mode: l.Granted, Token: l.Token}
		if n.level >= 3 && req.Flags&ValBlk != 0 {
			l.Flags |= ValBlk
			reply.Value, reply.Status = l.resource.read()
		}
		return reply
	}
	return refuse(why)
}

func (n *naive) Convert(s Session, req ConvertRequest) Reply {
	const known = Timeout | Recovery | NoQueue | NoQueueBast | ValBlk | IvValBlk | Persistent | NoDlckWt | HeadQue | NoOrder | AltPR | AltCW |
		QueCvt | ConvDeadlk
	l := n.lock(s, req.ID)
	switch {
	case l == nil:
		return refuse(reason.NotHeld)
	case (req.Timeout != 0) != (req.Flags&Timeout != 0), req.Mode > EX, req.Flags&^known != 0,
		req.Flags&ConvDeadlk != 0 && req.Flags&NoQueue != 0, len(req.Value) > l.resource.space.valueBytes(),
		req.Flags&QueCvt != 0 && canQueCvt[l.Granted][req.Mode] != '+':
		return refuse(reason.Invalid)
	case l.Queue != QueueGranted:
		return refuse(reason.Busy)
	}

	r, before, since := l.resource, l.LockState, n.counters.Token
	l.Requested, l.Flags = req.Mode, req.Flags|l.Flags&(NoCallbacks|Cached)
	if n.convertNow(l, &req, 0, since) {
		return n.reply
	}
	deadlock := n.isWaitedFor(l)
	if req.Flags&NoQueue != 0 && !deadlock && n.awaitsAnswer(l) {
		req.Timeout = 1000
		l.Flags |= Timeout
	} else if req.Flags&NoQueue != 0 || deadlock && req.Flags&(ConvDeadlk|NoDlckWt) == 0 {
		l.LockState = before
		if req.Flags&NoQueue == 0 {
			return refuse(reason.Deadlock)
		}
		if req.Flags&NoQueueBast != 0 {
			n.askAll(r.holders(), l, req.Mode)
		}
		return refuse(reason.TryFailed)
	}

	l.Status = 0
	if deadlock && req.Flags&ConvDeadlk != 0 {
		if n.level >= 3 {
			n.revoke(l)
		}
		l.Granted, l.Status, l.Changed = NL, Demoted, n.index
		n.grantQueued(r, true)
		if n.convertNow(l, &req, Demoted, since) {
			return n.reply
		}
		deadlock = n.isWaitedFor(l)
	}
	n.take(l)
	l.Denied = 0
	n.setOwner(l, req.Owner)
	l.Timeout = req.Timeout
	n.put(l, QueueConverting)
	if l.Status == Demoted {
		n.grantQueued(r, false)
		n.sendCallbacks(r, since)
	}
	n.askAll(r.queues[QueueGranted], l, req.Mode)
	if deadlock {
		n.ask(l, req.Mode)
	}
	return Reply{Outcome: Queued, Mode: req.Mode}
}

// convertNow grants a conversion if it can be, with the answer in n.reply, and then what that
// allows.
func (n *naive) convertNow(l *naiveLock, req *ConvertRequest, demoted Status, since uint64) bool {
	mode, status, free := n.grantable(l, true)
	if free {
		n.take(l)
		n.setOwner(l, req.Owner)
		n.reply = n.hold(l, mode, status|demoted, req.Value)
		n.grantQueued(l.resource, false)
		n.sendCallbacks(l.resource, since)
	}
	return free
}

// isWaitedFor says whether a queued conversion needs this lock to weaken.
func (n *naive) isWaitedFor(l *naiveLock) bool {
	return slices.ContainsFunc(l.resource.queues[QueueConverting], func(q *naiveLock) bool { return !fits(l.Granted, q.Requested) })
}

// setOwner gives a held lock to an owner, if one is named.
func (n *naive) setOwner(l *naiveLock, owner uint64) {
	if owner != 0 {
		l.Owner = owner
		n.endTurns(l)
	}
}

func (n *naive) Unlock(s Session, req UnlockRequest) Reply {
	l := n.lock(s, req.ID)
	switch {
	case req.Flags&^(ValBlk|IvValBlk|ForceUnlock|Orphan) != 0:
		return refuse(reason.Invalid)
	case l == nil:
		i := slices.IndexFunc(n.ended, func(e EndedState) bool { return e.Session == s && e.ID == req.ID })
		if i < 0 {
			return refuse(reason.NotHeld)
		}
		n.ended = slices.Delete(slices.Clone(n.ended), i, i+1)
		return Reply{Outcome: Unlocked}
	case req.Flags&l.Flags&Orphan != 0:
		n.grantAll(n.leaveToNode(s, []*naiveLock{l})...)
		return Reply{Outcome: Unlocked}
	case len(req.Value) > l.resource.space.valueBytes():
		return refuse(reason.Invalid)
	}
	if l.Granted >= PW {
		n.write(l.resource, req.Flags, req.Value)
	}
	n.remove(l)
	n.grantAll(l.resource)
	return Reply{Outcome: Unlocked}
}

func (n *naive) Cancel(s Session, id ID) Reply {
	l := n.lock(s, id)
	switch {
	case l == nil:
		return n.cancelRange(s, id)
	case l.Queue == QueueGranted:
		return Reply{Outcome: Granted, Mode: l.Granted, Token: l.Token}
	}
	n.withdraw(l)
	n.grantAll(l.resource)
	if l.Queue == QueueGranted {
		n.askForQueued(l)
	}
	return Reply{Outcome: Cancelled, Mode: l.Granted, Token: l.Token}
}

// withdraw ends a wait: a new request goes, a conversion goes back.
func (n *naive) withdraw(l *naiveLock) {
	if l.Queue == QueueWaiting {
		n.remove(l)
	} else {
		n.stopConverting(l)
	}
}

func (n *naive) Deny(d Denial) bool {
	if l := n.lock(d.Session, d.ID); l != nil {
		if l.Queue == QueueGranted || d.Since != 0 && d.Since != l.Since {
			return false
		}
		if l.Flags&NoQueue != 0 {
			for _, h := range n.answerers(l) {
				h.Flags &^= Cached
			}
			d.Reason = reason.TryFailed
		}
		n.deny(l, d.Reason)
		n.grantAll(l.resource)
		if l.Queue == QueueGranted {
			n.askForQueued(l)
		}
		return true
	}

	w := n.ranges.Find(uint64(d.Session), uint64(d.ID))
	if w == 0 || d.Since != 0 && n.ranges.Request(w).Since != d.Since {
		return false
	}
	n.events = append(n.events, Event{Session: d.Session, Lock: d.ID, Kind: EventDenied, Reason: d.Reason})
	n.ended = append(n.ended, EndedState{Session: d.Session, ID: d.ID, Reason: d.Reason, Changed: n.index})
	n.changeRanges(func(at *byterange.Step) { n.ranges.Cancel(at, uint64(d.Session), uint64(d.ID)) })
	return true
}

// deny ends a wait without granting what that allows.
func (n *naive) deny(l *naiveLock, why reason.Reason) {
	n.events = append(n.events, Event{Session: l.Session, Lock: l.ID, Kind: EventDenied, Mode: l.Granted, Reason: why, Token: l.Token})
	if l.Queue == QueueWaiting {
		n.ended = append(n.ended, EndedState{Session: l.Session, ID: l.ID, Reason: why, Changed: n.index})
	} else {
		l.Denied = why
	}
	n.withdraw(l)
}

func (n *naive) RangeLock(s Session, req RangeRequest) Reply {
	_, open := n.sessions[s]
	switch {
	case !open:
		return refuse(reason.NoSession)
	case !n.joined(s, req.Lockspace):
		return refuse(reason.NoLockspace)
	case req.ID == 0 || n.inUse(s, req.ID):
		return refuse(reason.Invalid)
	}
	var r byterange.Reply
	n.changeRanges(func(at *byterange.Step) {
		r = n.ranges.Lock(at, byterange.Request{
			Owner: req.owner(s), File: req.file(), Span: req.Span, ID: uint64(req.ID), Wait: true,
			Fair: n.space(req.Lockspace).FairRanges && len(n.locksOf(s, 0)) == 0,
		})
	})
	reply := Reply{Reason: r.Reason, Token: r.Token}
	if r.Outcome != byterange.Refused {
		reply.Mode = [...]Mode{byterange.Read: PR, byterange.Write: EX}[req.Kind]
		reply.Outcome = [...]Outcome{byterange.Granted: Granted, byterange.Queued: Queued}[r.Outcome]
	}
	return reply
}

func (n *naive) RangeClose(s Session, req RangeRequest) Reply {
	if _, open := n.sessions[s]; !open {
		return refuse(reason.NoSession)
	}
	if !n.joined(s, req.Lockspace) {
		return refuse(reason.NoLockspace)
	}
	n.changeRanges(func(at *byterange.Step) { n.ranges.CloseFile(at, req.owner(s), req.file()) })
	return Reply{Outcome: Unlocked}
}

func (n *naive) cancelRange(s Session, id ID) Reply {
	for _, e := range n.ended {
		if e.Session == s && e.ID == id && e.Reason == reason.None {
			return Reply{Outcome: Granted, Mode: e.Mode, Token: e.Token}
		}
	}
	if n.ranges.Find(uint64(s), uint64(id)) == 0 {
		return refuse(reason.NotHeld)
	}
	n.changeRanges(func(at *byterange.Step) { n.ranges.Cancel(at, uint64(s), uint64(id)) })
	return Reply{Outcome: Cancelled}
}

// endTurns is for an owner that got a lock.
func (n *naive) endTurns(l *naiveLock) {
	if l.Owner != 0 {
		n.changeRanges(func(at *byterange.Step) {
			n.ranges.EndTurns(at, byterange.Owner{Session: uint64(l.Session), Number: l.Owner})
		})
	}
}

func (n *naive) changeRanges(change func(*byterange.Step)) {
	at := byterange.Step{Index: n.index, Stamp: n.stamp, Token: n.counters.Token, Room: -1}
	if n.limits.Locks != 0 {
		at.Room = max(0, int(n.limits.Locks)-n.records())
	}
	change(&at)
	n.counters.Token = at.Token
	for _, g := range at.Grants {
		s, mode := Session(g.Owner.Session), [...]Mode{byterange.Read: PR, byterange.Write: EX}[g.Kind]
		n.events = append(n.events, Event{Session: s, Lock: ID(g.ID), Kind: EventGranted, Mode: mode, Token: g.Token})
		n.ended = append(n.ended, EndedState{Session: s, ID: ID(g.ID), Changed: n.index, Mode: mode, Token: g.Token})
	}
}

// Changed is what a session is told again.
func (n *naive) Changed(s Session, seen uint64) []Event {
	var events []Event
	for _, l := range n.locksOf(s, 0) {
		if l.Changed <= seen {
			continue
		}
		e := Event{Session: s, Lock: l.ID, Kind: EventGranted, Mode: l.Granted, Status: l.Status, Token: l.Token}
		if l.Denied != 0 {
			e.Kind, e.Reason, e.Status = EventDenied, l.Denied, 0
		} else if l.Flags&ValBlk != 0 {
			value, status := l.resource.read()
			e.Value = value
			e.Status |= status
		}
		if l.Queue == QueueGranted {
			events = append(events, e)
		}
		for m := EX; m > NL; m-- {
			stronger := l.Blocking >> (m + 1)
			if m == CW {
				stronger &^= 1 // PR says less than that
			}
			if l.Blocking&(1<<m) != 0 && stronger == 0 {
				events = append(events, Event{Session: s, Lock: l.ID, Kind: EventBlocking, Mode: m})
			}
		}
	}
	for _, e := range n.ended {
		if e.Session != s || e.Changed <= seen {
			continue
		}
		kind := EventGranted
		if e.Reason != reason.None {
			kind = EventDenied
		}
		events = append(events, Event{Session: s, Lock: e.ID, Kind: kind, Mode: e.Mode, Reason: e.Reason, Token: e.Token})
	}
	return events
}

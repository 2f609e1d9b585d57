package lock

import (
	"cmp"
	"maps"
	"slices"

	"lock_gulmd/server/internal/state/byterange"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/retained"
)

// The DLM's tables: one row for each held mode, one letter for each wanted one, both in the
// order NL CR CW PR PW EX.
var (
	compatible = [6]string{"++++++", "+++++ ", "+++   ", "++ +  ", "++    ", "+     "}
	canQueCvt  = [6]string{" +++++", "  ++++", "   +++", "  + ++", "     +", "      "}
	valueRow   = [6]string{"rrrrrr", " rrrrr", "  rrrr", "   rrr", "wwwwwr", "wwwwww"}
)

func fits(a, b Mode) bool { return compatible[a][b] == '+' }

// naive is an engine with the contract of Table: slices and loops, nothing remembered that can
// be found by looking. Retained entries and byte ranges are those of their packages, which have
// tests of their own. Of the rules above level 1 it has only those for value blocks.
type naive struct {
	level     uint32
	limits    Limits
	entries   *retained.Table
	ranges    *byterange.Table
	counters  Counters
	spaces    []*SpaceState
	sessions  map[Session]member.NodeID
	ended     []EndedState
	resources []*naiveResource
	locks     []*naiveLock // in the order in which they came to their sessions
	index     uint64
	stamp     int64
	events    []Event
	reply     Reply // of convertNow
}

// naiveResource has its locks in three queues, by Queue.
type naiveResource struct {
	ResourceState // without Locks
	space         *SpaceState
	queues        [3][]*naiveLock
}

type naiveLock struct {
	LockState
	resource *naiveResource
}

func newNaive() *naive {
	return &naive{entries: &retained.Table{}, ranges: &byterange.Table{}, sessions: map[Session]member.NodeID{}}
}

func (n *naive) Begin(index uint64, stamp int64) { n.index, n.stamp = index, stamp }

func (n *naive) SetLimits(l Limits) { n.limits = l }

func (n *naive) TakeEvents() []Event {
	events := n.events
	n.events = nil
	return events
}

func (n *naive) space(number uint32) *SpaceState {
	for _, sp := range n.spaces {
		if sp.Number == number {
			return sp
		}
	}
	return nil
}

func (n *naive) joined(s Session, number uint32) bool {
	sp := n.space(number)
	return sp != nil && slices.Contains(sp.Members, s)
}

// locksOf returns a session's locks, or with an entry those that it has.
func (n *naive) locksOf(s Session, entry uint32) []*naiveLock {
	return slices.DeleteFunc(slices.Clone(n.locks), func(l *naiveLock) bool { return l.Entry != entry || entry == 0 && l.Session != s })
}

func (n *naive) lock(s Session, id ID) *naiveLock {
	for _, l := range n.locksOf(s, 0) {
		if l.ID == id {
			return l
		}
	}
	return nil
}

func (n *naive) entryOf(l *naiveLock) *retained.Entry { return n.entries.Get(l.Entry) }

// records are what Limits.Locks counts.
func (n *naive) records() int {
	ranges := n.ranges.Counts()
	return len(n.locks) + len(n.ended) + ranges.Ranges + ranges.Waiting
}

// queued returns the requests on a resource that wait, in the order of their turns.
func (r *naiveResource) queued() []*naiveLock {
	return slices.Concat(r.queues[QueueConverting], r.queues[QueueWaiting])
}

func (r *naiveResource) holders() []*naiveLock {
	return slices.Concat(r.queues[QueueGranted], r.queues[QueueConverting])
}

// hasPassable reports whether Recovery requests come before all others on a resource.
func (n *naive) hasPassable(r *naiveResource) bool {
	return slices.ContainsFunc(r.holders(), func(h *naiveLock) bool { return h.Entry != 0 && n.entryOf(h).Passable() })
}

func (n *naive) bypassLimit() int { return int(cmp.Or(n.limits.Bypass, 100)) }

func (n *naive) mayBypass(r *naiveResource) bool { return int(r.Bypasses) < n.bypassLimit() }

// grantable says in which mode and with which status a request can be granted: when it is made,
// or else from its queue.
func (n *naive) grantable(l *naiveLock, isNew bool) (Mode, Status, bool) {
	if n.canGrant(l, l.Requested, isNew) {
		return l.Requested, 0, true
	}
	if l.Flags&AltPR != 0 && l.Requested != PR && n.canGrant(l, PR, isNew) {
		return PR, AltMode, true
	}
	if l.Flags&AltCW != 0 && l.Requested != CW && n.canGrant(l, CW, isNew) {
		return CW, AltMode, true
	}
	return 0, 0, false
}

func (n *naive) canGrant(l *naiveLock, mode Mode, isNew bool) bool {
	r := l.resource
	if l.Flags&Expedite != 0 {
		return true
	}
	if slices.ContainsFunc(r.holders(), func(h *naiveLock) bool { return n.blocks(h, l, mode) }) {
		return false
	}
	if l.Flags&NoOrder != 0 && n.mayBypass(r) {
		return true
	}

	queues := r.queues
	if l.Flags&Recovery != 0 && n.hasPassable(r) {
		for q := range queues {
			queues[q] = slices.DeleteFunc(slices.Clone(queues[q]), func(x *naiveLock) bool { return x.Flags&Recovery == 0 })
		}
	}
	toHead := l.Flags&HeadQue != 0 && n.mayBypass(r)
	noConversions := len(queues[QueueConverting]) == 0
	switch {
	case !isNew:
		return slices.Concat(queues[QueueConverting], queues[QueueWaiting])[0] == l
	case l.Token != 0: // a conversion
		return l.Flags&QueCvt == 0 || noConversions || toHead
	default:
		return noConversions && (len(queues[QueueWaiting]) == 0 || toHead)
	}
}

// blocks reports whether a holder keeps another lock from getting a mode.
func (n *naive) blocks(h, l *naiveLock, mode Mode) bool {
	claimsNoMore := true
	for m := range Mode(modes) {
		claimsNoMore = claimsNoMore && (fits(m, mode) || !fits(m, l.Granted))
	}
	passes := l.Flags&Recovery != 0 && h.Entry != 0 && n.entryOf(h).Passable()
	return h != l && !fits(h.Granted, mode) && !claimsNoMore && !passes
}

// put puts a lock at the tail of a queue, or at the head if it asks for that and may.
func (n *naive) put(l *naiveLock, q Queue) {
	r := l.resource
	l.Queue, l.Changed, l.Stamp = q, n.index, n.stamp
	if q == QueueGranted {
		r.queues[q] = append(r.queues[q], l)
		return
	}

	if l.WaitOptions != (WaitOptions{}) {
		l.Since = n.index
	}
	toHead := l.Flags&HeadQue != 0 && n.mayBypass(r)
	for _, other := range r.queues[QueueConverting] {
		toHead = toHead && (q == QueueWaiting || fits(other.Granted, l.Requested))
	}
	switch {
	case !toHead:
		r.queues[q] = append(r.queues[q], l)
	case len(r.queues[q]) > 0:
		r.Bypasses++
		fallthrough
	default:
		r.queues[q] = slices.Insert(slices.Clone(r.queues[q]), 0, l)
	}
}

func (n *naive) take(l *naiveLock) {
	r := l.resource
	r.queues[l.Queue] = slices.DeleteFunc(slices.Clone(r.queues[l.Queue]), func(x *naiveLock) bool { return x == l })
	l.Since = 0
	if l.Queue != QueueGranted {
		l.Timeout = 0
	}
	if len(r.queued()) == 0 {
		r.Bypasses = 0
	}
}

func (n *naive) remove(l *naiveLock) {
	n.take(l)
	n.locks = slices.DeleteFunc(n.locks, func(x *naiveLock) bool { return x == l })
}

// stopConverting gives a converting lock its old mode back.
func (n *naive) stopConverting(l *naiveLock) {
	n.take(l)
	l.Requested = l.Granted
	n.put(l, QueueGranted)
}

// hold makes a lock a holder in a mode; held is what it had, and isFirst that it had nothing.
func (n *naive) hold(l *naiveLock, mode Mode, status Status, value []byte) Reply {
	held, isFirst := l.Granted, l.Token == 0
	n.counters.Token++
	l.Granted, l.Requested, l.Token = mode, mode, n.counters.Token
	l.Blocking, l.Status, l.Denied = 0, status, 0
	reply := Reply{Outcome: Granted, Mode: mode, Status: status, Token: l.Token}
	if valueRow[held][mode] == 'w' && !isFirst {
		if n.level >= 3 && l.Queue == QueueConverting && l.Flags&ValBlk != 0 {
			n.write(l.resource, IvValBlk, nil)
		} else {
			n.write(l.resource, l.Flags, value)
		}
	} else if l.Flags&ValBlk != 0 {
		read, valid := l.resource.read()
		reply.Status |= valid
		if valueRow[held][mode] == 'r' || isFirst {
			reply.Value = read
		}
	}
	n.put(l, QueueGranted)
	if isFirst {
		n.endTurns(l)
	}
	return reply
}

func (r *naiveResource) read() ([]byte, Status) {
	value := make([]byte, r.space.valueBytes())
	copy(value, r.Value)
	if r.ValueInvalid || r.Value == nil && r.space.hasLost(resourceHash(r.Lockspace, r.Name)) {
		return value, ValNotValid
	}
	return value, 0
}

func (n *naive) write(r *naiveResource, flags Flags, value []byte) {
	switch {
	case flags&IvValBlk != 0:
		if n.level >= 2 {
			r.Value, _ = r.read()
		}
		r.ValueInvalid = r.Value != nil
	case flags&ValBlk != 0:
		r.Value = make([]byte, r.space.valueBytes())
		copy(r.Value, value)
		r.ValueVersion++
		r.ValueInvalid = false
	}
}

// revoke marks the value block that a lock could write.
func (n *naive) revoke(l *naiveLock) {
	if l.Granted >= PW && (l.resource.Value != nil || n.level >= 3) {
		l.resource.ValueInvalid = true
	}
}

// grantAll grants what can be granted on resources, and forgets what is empty.
func (n *naive) grantAll(resources ...*naiveResource) {
	for _, r := range resources {
		since := n.counters.Token
		n.grantQueued(r, false)
		n.sendCallbacks(r, since)
	}
	n.sweep()
}

func (n *naive) sweep() {
	n.resources = slices.DeleteFunc(n.resources, func(r *naiveResource) bool {
		gone := len(r.holders())+len(r.queued()) == 0 && (r.Value == nil || !r.space.KeepValues)
		if gone && r.ValueInvalid && r.space.KeepValues {
			r.space.addLost(resourceHash(r.Lockspace, r.Name))
		}
		return gone
	})
	n.spaces = slices.DeleteFunc(n.spaces, func(sp *SpaceState) bool {
		used := slices.ContainsFunc(n.resources, func(r *naiveResource) bool { return r.space == sp })
		return len(sp.Members) == 0 && !used && sp.LostNames == nil && !n.entries.In(sp.Number)
	})
}

func (n *naive) grantQueued(r *naiveResource, conversionsOnly bool) {
	for {
		l := n.next(r, conversionsOnly)
		if l == nil {
			return
		}
		mode, status, _ := n.grantable(l, false)
		first := r.queued()[0]
		switch {
		case l != first && (l.Flags&Recovery == 0 || !n.hasPassable(r)):
			r.Bypasses++
		case l == first && l.Queue == QueueWaiting && l.Flags&(NoOrder|HeadQue) == 0:
			r.Bypasses = 0
		}
		n.take(l)
		reply := n.hold(l, mode, status|l.Status&Demoted, nil)
		n.events = append(n.events, Event{
			Session: l.Session, Lock: l.ID, Kind: EventGranted, Mode: mode, Status: reply.Status, Token: reply.Token, Value: reply.Value,
		})
		n.endTries(l)
	}
}

// next returns the queued request that is granted next: the first with Recovery where these come
// first, then the first of all, then the first that may bypass others.
func (n *naive) next(r *naiveResource, conversionsOnly bool) *naiveLock {
	queued := r.queued()
	if conversionsOnly {
		queued = r.queues[QueueConverting]
	}
	var order []*naiveLock
	if i := slices.IndexFunc(queued, func(l *naiveLock) bool { return l.Flags&Recovery != 0 }); i >= 0 && n.hasPassable(r) {
		order = append(order, queued[i])
	}
	for i, l := range queued {
		if i == 0 || l.Flags&NoOrder != 0 && i < n.bypassLimit() {
			order = append(order, l)
		}
	}
	for _, l := range order {
		if _, _, ok := n.grantable(l, false); ok {
			return l
		}
	}
	return nil
}

// sendCallbacks asks new holders for all that waits, and then all holders.
func (n *naive) sendCallbacks(r *naiveResource, since uint64) {
	for _, l := range r.queues[QueueGranted] {
		if l.Token > since {
			n.askForQueued(l)
		}
	}
	for m := EX; m > NL; m-- {
		if slices.ContainsFunc(r.queued(), func(q *naiveLock) bool { return q.Requested == m }) {
			n.askAll(r.queues[QueueGranted], nil, m)
		}
	}
}

func (n *naive) askForQueued(l *naiveLock) {
	for m := EX; m > NL; m-- {
		if slices.ContainsFunc(l.resource.queued(), func(q *naiveLock) bool { return q.Requested == m }) {
			n.askAll([]*naiveLock{l}, nil, m)
		}
	}
}

// askAll asks holders to give way to a mode, unless they were asked for one that says as much.
func (n *naive) askAll(holders []*naiveLock, except *naiveLock, mode Mode) {
	for _, h := range holders {
		if h != except && !fits(h.Granted, mode) {
			n.ask(h, mode)
		}
	}
}

func (n *naive) ask(h *naiveLock, mode Mode) {
	for m := mode; m <= EX; m++ {
		if h.Blocking&(1<<m) != 0 && !(mode == CW && m == PR) {
			return
		}
	}
	if h.Entry != 0 || h.Flags&NoCallbacks != 0 {
		return
	}
	h.Blocking |= 1 << mode
	h.Changed = n.index
	n.events = append(n.events, Event{Session: h.Session, Lock: h.ID, Kind: EventBlocking, Mode: mode, Token: h.Token})
}

// snapshot is what can be seen of the engine, as snapshotOf shows it of a table.
func (n *naive) snapshot() snapshot {
	s := snapshot{level: n.level, counters: n.counters, retained: n.entries.Clone(), sessions: maps.Clone(n.sessions), ended: append([]EndedState(nil), n.ended...)}
	slices.SortStableFunc(s.ended, func(a, b EndedState) int { return cmp.Compare(a.Session, b.Session) })
	for _, sp := range n.spaces {
		copied := *sp
		copied.Members = append([]Session(nil), sp.Members...)
		copied.LostNames = slices.Clone(sp.LostNames)
		s.spaces = append(s.spaces, copied)
	}
	for _, r := range n.resources {
		state := r.ResourceState
		state.Value = slices.Clone(r.Value)
		for _, l := range slices.Concat(r.queues[0], r.queues[1], r.queues[2]) {
			state.Locks = append(state.Locks, l.LockState)
		}
		s.resources = append(s.resources, state)
	}
	sortResources(s.resources)
	s.files = filesOf(n.ranges)
	return s
}

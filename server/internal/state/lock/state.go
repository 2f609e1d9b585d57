package lock

import (
	"lock_gulmd/server/internal/state/byterange"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/record"
	"lock_gulmd/server/internal/state/slab"
)

// LockState is everything about one lock, or one request for a lock.
type LockState struct {
	// Session has the lock, or had it when it was retained.
	Session   Session
	ID        ID
	Queue     Queue
	Granted   Mode
	Requested Mode
	Flags     Flags
	// Blocking has bit 1<<m for each mode m that a blocking callback of this
	// grant was for.
	Blocking uint8
	// Status are the bits of the newest grant, without ValNotValid.
	Status Status
	// Denied is why the newest conversion is over, None if it was granted.
	Denied reason.Reason
	Token  uint64
	// Order is the lock's place in the order in which all locks came to their
	// sessions: were made or adopted.
	Order uint64
	// Changed is the log index of the last change that the session must know.
	Changed uint64
	// Stamp is when it entered its queue, the master's unix milliseconds.
	Stamp int64
	// Entry is the number of the retained entry that it belongs to, 0 for a session's lock.
	Entry uint32
	// WaitOptions: the owner, and the timeout of a queued request.
	WaitOptions
	// Since is the log index at which the wait began, for a queued request with an owner or
	// a timeout; 0 for others.
	Since uint64
	// Reports is for how many locks the holder of a delegation has room reserved, or with NoRoom waits for that; see Table.Admit.
	Reports uint32
	NoRoom  bool
}

// Fields lists the fields for snapshots.
func (l *LockState) Fields(c *record.Coder) {
	record.Uint(c, 1, &l.Session)
	record.Uint(c, 2, &l.ID)
	record.Uint(c, 3, &l.Queue)
	record.Uint(c, 4, &l.Granted)
	record.Uint(c, 5, &l.Requested)
	record.Uint(c, 6, &l.Flags)
	record.Uint(c, 7, &l.Token)
	record.Uint(c, 8, &l.Order)
	record.Uint(c, 9, &l.Changed)
	record.Int(c, 10, &l.Stamp)
	record.Uint(c, 11, &l.Blocking)
	record.Uint(c, 12, &l.Status)
	record.Uint(c, 13, &l.Denied)
	record.Uint(c, 14, &l.Entry)
	record.Uint(c, 15, &l.Owner)
	record.Uint(c, 16, &l.Timeout)
	record.Uint(c, 17, &l.Since)
	c.Since(admissionLevel)
	record.Uint(c, 18, &l.Reports)
	record.Bool(c, 19, &l.NoRoom)
}

// ResourceState is one resource with its locks: granted, converting and waiting
// ones, each queue in order.
type ResourceState struct {
	Lockspace uint32
	Name      []byte
	Locks     []LockState
	// Value is the value block, empty if there is none.
	Value        []byte
	ValueVersion uint64
	// ValueInvalid is set without a Value only if Counters.ValuesLost is, or from level 3.
	ValueInvalid bool
	// Bypasses is how many requests were granted before earlier ones, because their flags
	// ask for it, since one of those was granted.
	Bypasses uint32
	Role     Role
}

// Fields lists the fields for snapshots.
func (r *ResourceState) Fields(c *record.Coder) {
	record.Uint(c, 1, &r.Lockspace)
	record.Bytes(c, 2, &r.Name)
	record.List(c, 3, &r.Locks)
	record.Bytes(c, 4, &r.Value)
	record.Uint(c, 5, &r.ValueVersion)
	record.Bool(c, 6, &r.ValueInvalid)
	record.Uint(c, 7, &r.Bypasses)
	c.Since(inodeLevel)
	record.Uint(c, 8, &r.Role)
}

// EndedState is one request that ended without its session having acknowledged that.
type EndedState struct {
	Session Session
	ID      ID
	// Reason is why it was denied, None if it was granted.
	Reason  reason.Reason
	Changed uint64
	// Mode and Token are the grant's: PR to read, EX to write.
	Mode  Mode
	Token uint64
}

// Fields lists the fields for snapshots.
func (e *EndedState) Fields(c *record.Coder) {
	record.Uint(c, 1, &e.Session)
	record.Uint(c, 2, &e.ID)
	record.Uint(c, 3, &e.Reason)
	record.Uint(c, 4, &e.Changed)
	record.Uint(c, 5, &e.Mode)
	record.Uint(c, 6, &e.Token)
}

// Counters only grow and are part of the state.
type Counters struct {
	Token, Order uint64
	Lockspace    uint32
	// ValuesLost is the term of the newest InvalidateValues, 0 for none.
	ValuesLost uint64
	// Dropped is a Bloom filter of the names of the lockspaces that DropValues has removed. It is empty or has a fixed length.
	Dropped string
}

// Fields lists the fields for snapshots.
func (n *Counters) Fields(c *record.Coder) {
	record.Uint(c, 1, &n.Token)
	record.Uint(c, 2, &n.Order)
	record.Uint(c, 3, &n.Lockspace)
	c.Since(2)
	record.Uint(c, 4, &n.ValuesLost)
	c.Since(dropLevel)
	dropped := []byte(n.Dropped) // it is no text
	record.Bytes(c, 5, &dropped)
	n.Dropped = string(dropped)
}

// Counters returns the counters.
func (t *Table) Counters() Counters {
	return Counters{t.lastToken, t.lastOrder, t.lastSpace, t.valuesLost, t.dropped}
}

// Ended returns the requests that ended and are not acknowledged, by session and in their
// order; the caller owns the result.
func (t *Table) Ended() []EndedState {
	var ended []EndedState
	for i := range t.sessions {
		o := &t.sessions[i]
		for e := range o.unacknowledged.All {
			ended = append(ended, EndedState{o.number, e.id, e.why, e.changed, e.mode, e.token})
		}
	}
	return ended
}

// Ranges returns the table of byte ranges, for reading only.
func (t *Table) Ranges() *byterange.Table { return t.ranges }

// Walk calls yield for every resource until it returns false. The order is
// unspecified and differs between servers. The state and its slices are valid
// only during the call.
func (t *Table) Walk(yield func(*ResourceState) bool) {
	var state ResourceState
	for slot := uint32(1); slot < t.resources.End(); slot++ {
		if t.resources.Get(slot).lockspace == 0 {
			continue
		}
		t.resourceState(slot, &state)
		if !yield(&state) {
			return
		}
	}
}

// resourceState fills in a state; the locks reuse the slice that it has.
func (t *Table) resourceState(slot uint32, state *ResourceState) {
	r := t.resources.Get(slot)
	*state = ResourceState{Lockspace: r.lockspace, Name: t.nameOf(r), Locks: state.Locks[:0], Role: r.role}
	if r.contention != 0 {
		state.Bypasses = t.contentions.Get(r.contention).bypasses
	}
	state.ValueInvalid = r.value == lostValue
	if r.hasValue() {
		v := t.values.Get(r.value)
		state.Value = v.bytes[:v.length]
		state.ValueVersion = v.version
		state.ValueInvalid = v.invalid
	}
	for _, head := range t.queueHeads(r) {
		for slot := head; slot != 0; slot = t.locks.Get(slot).next {
			state.Locks = append(state.Locks, t.stateOf(slot))
		}
	}
}

func (t *Table) lockState(l *lockRecord) LockState {
	state := LockState{
		Session: l.session, ID: l.id, Queue: l.queue, Granted: l.granted, Requested: l.requested,
		Flags: l.flags, Blocking: uint8(l.blocking), Status: l.status, Denied: l.denied,
		Token: l.token, Order: l.order, Changed: l.changed, Stamp: l.stamp, Entry: l.entry,
	}
	if l.wait != 0 {
		w := t.waits.Get(l.wait)
		state.WaitOptions = WaitOptions{Owner: w.owner, Timeout: w.timeout}
		state.Since = w.since
	}
	return state
}

// Changed appends to events what a session must be told that has seen
// everything up to log index `seen`: grants and outstanding blocking callbacks,
// in the order of the locks.
func (t *Table) Changed(s Session, seen uint64, events []Event) []Event {
	o := t.session(s)
	if o == nil {
		return events
	}

	for slot := o.locks.head; slot != 0; slot = t.locks.Get(slot).after {
		l := t.locks.Get(slot)
		if l.changed <= seen {
			continue
		}
		if l.queue == QueueGranted {
			events = append(events, t.repeatAnswer(l))
		}
		events = l.repeatCallbacks(events)
	}
	for e := range o.unacknowledged.All {
		if e.changed > seen {
			events = append(events, e.event(s))
		}
	}
	return events
}

// Callbacks appends to events the outstanding blocking callbacks of a session.
func (t *Table) Callbacks(s Session, events []Event) []Event {
	o := t.session(s)
	if o == nil {
		return events
	}
	for slot := o.locks.head; slot != 0; slot = t.locks.Get(slot).after {
		events = t.locks.Get(slot).repeatCallbacks(events)
	}
	return events
}

// repeatCallbacks appends to events the blocking callbacks of the lock's grant, without those that a stronger one covers.
func (l *lockRecord) repeatCallbacks(events []Event) []Event {
	sent := modeSet(0)
	for m := EX; m > NL; m-- {
		if l.blocking.has(m) && !covers(sent, m) {
			sent |= 1 << m
			events = append(events, Event{Session: l.session, Lock: l.id, Kind: EventBlocking, Mode: m})
		}
	}
	return events
}

// repeatAnswer is the event that tells a session again how the newest request for a lock that
// it holds ended.
func (t *Table) repeatAnswer(l *lockRecord) Event {
	e := Event{Session: l.session, Lock: l.id, Kind: EventGranted, Mode: l.granted, Status: l.status, Token: l.token}
	if l.denied != reason.None {
		e.Kind = EventDenied
		e.Status = 0
		e.Reason = l.denied
		return e
	}
	if l.flags&ValBlk != 0 {
		value, status := t.readValue(l.resource)
		e.Value = value
		e.Status |= status
	}
	return e
}

// Digest returns a number that is equal for tables with equal lockspaces, sessions,
// resources, locks, queues, modes and counters, however they came about, and differs for
// others but by chance. It walks the whole table.
func (t *Table) Digest() uint64 {
	var buffer []byte
	hash := func(kind uint64, r record.Record) uint64 {
		buffer = record.Append(buffer[:0], r)
		h := 14695981039346656037 ^ kind
		for _, b := range buffer {
			h = (h ^ uint64(b)) * 1099511628211
		}
		return slab.Mix64(h)
	}

	counters := t.Counters()
	sum := hash(1, &counters)
	for i := range t.spaces {
		space := t.spaces[i].SpaceState // encoding writes its fields, which others may read now
		sum += hash(2, &space)
	}
	ended := t.Ended()
	for i := range ended {
		sum = slab.Mix64(sum) + hash(3, &ended[i])
	}
	t.Walk(func(r *ResourceState) bool {
		sum += hash(4, r) // the walk has no order
		return true
	})
	return sum + t.ranges.Digest()
}

package lock

import (
	"bytes"
	"fmt"
	"slices"

	"lock_gulmd/server/internal/state/byterange"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
)

// engine is what the twins have in common.
type engine interface {
	Begin(index uint64, stamp int64)
	SetLimits(Limits)
	RaiseLevel(uint32)
	Open(Session, member.NodeID)
	Join(Session, JoinRequest) Reply
	Leave(Session, uint32, bool) Reply
	Lock(Session, LockRequest) Reply
	Convert(Session, ConvertRequest) Reply
	Unlock(Session, UnlockRequest) Reply
	Cancel(Session, ID) Reply
	InUse(Session, ID) Reply
	Deny(Denial) bool
	RangeLock(Session, RangeRequest) Reply
	RangeClose(Session, RangeRequest) Reply
	Close(Session)
	Fail(member.NodeID, func(uint32) int)
	Withdraw(Session, uint32, []byte, int) int
	Drop(uint32, string, []byte) int
	Purge(string, Session) int
	EndRecovery(Session, uint32, reason.Reason)
	TakeEvents() []Event

	after(event func(*retained.Table)) string
}

// after notes an event that retained locks wait for, and releases what waits for nothing more. It
// returns "".
func (t *Table) after(event func(*retained.Table)) string {
	event(t.retained)
	t.ReleaseRetained()
	return ""
}

// op is one operation with its arguments.
type op struct {
	verb string
	args any // to show
	do   func(engine) Reply
}

func (o op) String() string { return fmt.Sprintf("%s %+v", o.verb, o.args) }

func (o op) apply(e engine, index uint64) (Reply, []Event) {
	e.Begin(index, int64(index)*10)
	return o.do(e), e.TakeEvents()
}

// world is how much there is to choose from.
type world struct {
	sessions, ids, names int
	unruly               bool // most requests ask to bypass others
	calm                 bool // sessions rarely end, so that the table fills
	owners               bool // all requests have an owner
	values               bool // the first lockspace keeps values, and nothing is chosen that the naive engine knows for level 1 only
}

var (
	crowded  = world{sessions: 4, ids: 6, names: 2}
	ordinary = world{sessions: 5, ids: 10, names: 12}
	unruly   = world{sessions: 5, ids: 12, names: 1, unruly: true}
	wide     = world{sessions: 24, ids: 150, names: 3000, calm: true}
)

// chooser chooses operations on t that mostly make sense, with numbers from pick: from 0 to n-1.
type chooser struct {
	world
	pick func(n int) int
	t    *Table
}

// one returns one of the choices.
func one[T any](c *chooser, of ...T) T { return of[c.pick(len(of))] }

// choices are the operations with how often each is chosen.
var choices = []struct {
	verb   string
	weight int
	choose func(*chooser) (args any, do func(engine) Reply)
}{
	{"lock", 420, func(c *chooser) (any, func(engine) Reply) {
		s := c.session(false)
		req := LockRequest{ID: c.freeID(s), Lockspace: c.space(s), Name: c.name(), Mode: c.mode()}
		req.Flags, req.WaitOptions = c.flags(
			NoQueue, NoQueue, NoQueue|NoQueueBast, NoQueueBast, ValBlk, ValBlk, ValBlk, IvValBlk, Persistent, Persistent, NoDlckWt,
			Expedite, HeadQue, NoOrder, HeadQue|NoOrder, AltPR, AltCW, AltPR|AltCW, NoCallbacks, Cached, Cached, Recovery, Recovery,
		)
		if c.pick(12) == 0 {
			req.Flags |= Orphan
			c.aimAtOrphan(&req)
		}
		return []any{s, req}, func(e engine) Reply { return e.Lock(s, req) }
	}},
	{"convert", 340, func(c *chooser) (any, func(engine) Reply) {
		s := c.session(true)
		req := ConvertRequest{ID: c.lockID(s, false), Mode: c.mode(), Value: c.value()}
		req.Flags, req.WaitOptions = c.flags(
			NoQueue, NoQueue, NoQueue|NoQueueBast, NoQueueBast, ValBlk, ValBlk, ValBlk, IvValBlk, Persistent, Persistent, NoDlckWt,
			QueCvt, QueCvt, ConvDeadlk, ConvDeadlk, HeadQue, HeadQue, NoOrder, AltPR, AltCW, Recovery, Recovery,
		)
		return []any{s, req}, func(e engine) Reply { return e.Convert(s, req) }
	}},
	{"unlock", 130, func(c *chooser) (any, func(engine) Reply) {
		s := c.session(true)
		req := UnlockRequest{ID: c.lockID(s, c.pick(3) == 0), Flags: one(c, 0, ValBlk, ValBlk, IvValBlk, ForceUnlock, Flags(1)<<c.pick(32)), Value: c.value()}
		return []any{s, req}, func(e engine) Reply { return e.Unlock(s, req) }
	}},
	{"cancel", 40, func(c *chooser) (any, func(engine) Reply) {
		s := c.session(true)
		id := c.lockID(s, true)
		return []any{s, id}, func(e engine) Reply { return e.Cancel(s, id) }
	}},
	{"in use", 20, func(c *chooser) (any, func(engine) Reply) {
		s := c.session(true)
		id := c.lockID(s, true)
		return []any{s, id}, func(e engine) Reply { return e.InUse(s, id) }
	}},
	{"deny", 60, func(c *chooser) (any, func(engine) Reply) {
		s := c.session(true)
		d := Denial{Session: s, ID: c.lockID(s, true), Reason: one(c, reason.Deadlock, reason.TimedOut), Since: one(c, 0, 0, c.t.now.index)}
		return d, func(e engine) Reply { return Reply{More: e.Deny(d)} }
	}},
	{"range", 60, func(c *chooser) (any, func(engine) Reply) {
		s, start := c.session(false), uint64(c.pick(8))
		req := RangeRequest{
			ID: c.freeID(s), Lockspace: c.space(s), Name: []byte{'f', byte(c.pick(2))}, Owner: uint64(c.pick(3)),
			Span: byterange.Span{Start: start, End: start + uint64(c.pick(4)), Kind: byterange.Kind(c.pick(2))},
		}
		return []any{s, req}, func(e engine) Reply { return e.RangeLock(s, req) }
	}},
	{"close range", 30, func(c *chooser) (any, func(engine) Reply) {
		s := c.session(false)
		req := RangeRequest{Lockspace: c.space(s), Name: []byte{'f', byte(c.pick(2))}, Owner: uint64(c.pick(3))}
		return []any{s, req}, func(e engine) Reply { return e.RangeClose(s, req) }
	}},
	{"open", 60, func(c *chooser) (any, func(engine) Reply) {
		s := Session(c.pick(c.sessions) + 1)
		id := nodeIDOf(s, uint64(c.pick(2)+1))
		return []any{s, id}, func(e engine) Reply { e.Open(s, id); return Reply{} }
	}},
	{"join", 80, func(c *chooser) (any, func(engine) Reply) {
		s, req := Session(c.pick(c.sessions)+1), c.join()
		return []any{s, req}, func(e engine) Reply { return e.Join(s, req) }
	}},
	{"leave", 8, func(c *chooser) (any, func(engine) Reply) {
		s := c.session(false)
		space, force := c.space(s), c.pick(3) == 0
		return []any{s, space, force}, func(e engine) Reply { return e.Leave(s, space, force) }
	}},
	{"close", 20, func(c *chooser) (any, func(engine) Reply) {
		s := c.session(false)
		return s, func(e engine) Reply { e.Close(s); return Reply{} }
	}},
	{"fail", 10, func(c *chooser) (any, func(engine) Reply) {
		id, jid := nodeIDOf(Session(c.pick(c.sessions)+1), uint64(c.pick(2)+1)), c.pick(3)-1
		return []any{id, jid}, func(e engine) Reply {
			e.Fail(id, func(lockspace uint32) int {
				if lockspace%2 == 0 {
					return retained.NoJournal
				}
				return jid
			})
			return Reply{}
		}
	}},
	{"event", 25, func(c *chooser) (any, func(engine) Reply) {
		node, space, jid, what := one(c, "0", "1"), c.anySpace(), c.pick(2), c.pick(8)
		return []any{what, node, space, jid}, func(e engine) Reply {
			e.after(func(r *retained.Table) {
				switch what {
				case 0:
					r.Acknowledged(node)
				case 1:
					r.LeaseEnded(node, space)
				case 2:
					r.AllReplayed(space)
				case 3, 4:
					r.JournalReplayed(space, jid)
				default:
					r.FenceSucceeded(node)
				}
			})
			return Reply{}
		}
	}},
	{"withdraw", 20, func(c *chooser) (any, func(engine) Reply) {
		s := c.session(false)
		space, mask, jid := c.space(s), c.mask(), c.pick(3)-1
		return []any{s, space, mask, jid}, func(e engine) Reply { return Reply{Number: uint32(e.Withdraw(s, space, mask, jid))} }
	}},
	{"drop", 10, func(c *chooser) (any, func(engine) Reply) {
		space, node, mask := c.anySpace(), one(c, "", "0", "1"), c.mask()
		return []any{space, node, mask}, func(e engine) Reply { return Reply{Number: uint32(e.Drop(space, node, mask))} }
	}},
	{"purge", 4, func(c *chooser) (any, func(engine) Reply) {
		node, from := one(c, "0", "1"), Session(c.pick(3))
		return []any{node, from}, func(e engine) Reply { return Reply{Number: uint32(e.Purge(node, from))} }
	}},
	{"end recovery", 8, func(c *chooser) (any, func(engine) Reply) {
		s := c.session(true)
		space := c.space(s)
		return []any{s, space}, func(e engine) Reply { e.EndRecovery(s, space, reason.NotRecovering); return Reply{} }
	}},
	{"limits", 6, func(c *chooser) (any, func(engine) Reply) {
		limits := Limits{Bypass: uint64(c.pick(4))}
		if c.pick(8) == 0 && !c.values {
			limits = Limits{Locks: uint64(c.pick(20)), Resources: uint64(c.pick(8)), Lockspaces: uint64(c.pick(3))}
		}
		return limits, func(e engine) Reply { e.SetLimits(limits); return Reply{} }
	}},
}

// choose returns an operation; now and then one that is impossible.
func (c *chooser) choose() op {
	total := 0
	for _, choice := range choices {
		total += choice.weight
	}
	n := c.pick(total)
	for _, choice := range choices {
		if n -= choice.weight; n < 0 {
			if c.calm && choice.weight <= 25 && c.pick(60) != 0 {
				return c.choose()
			}
			args, do := choice.choose(c)
			return op{choice.verb, args, do}
		}
	}
	panic("not reached")
}

// nodeIDOf gives each of two nodes several sessions.
func nodeIDOf(s Session, incarnation uint64) member.NodeID {
	return member.NodeID{Node: fmt.Sprint(s % 2), Incarnation: incarnation}
}

// session returns a session, mostly one that exists, and with busy has locks.
func (c *chooser) session(busy bool) Session {
	s := Session(c.pick(c.sessions + 1))
	for range c.sessions {
		if o := c.t.session(s); o != nil && (!busy || o.locks.count > 0) {
			break
		}
		s = s%Session(c.sessions) + 1
	}
	return s
}

// freeID returns a number for a new lock, mostly one that is not in use.
func (c *chooser) freeID(s Session) ID {
	id := ID(c.pick(c.ids + 1))
	if o := c.t.session(s); o != nil && c.pick(12) != 0 {
		for range 8 {
			if !c.t.inUse(o, id) {
				break
			}
			id++
		}
	}
	return id
}

// lockID returns the number of a lock that is queued, or not, or sometimes of none.
func (c *chooser) lockID(s Session, queued bool) ID {
	id := ID(c.pick(c.ids + 1))
	o := c.t.session(s)
	if o == nil || c.pick(12) == 0 {
		return id
	}
	at := c.pick(min(o.locks.count, 16) + 1)
	for slot := o.locks.head; slot != 0 && at >= 0; slot = c.t.locks.Get(slot).after {
		if l := c.t.locks.Get(slot); (l.queue != QueueGranted) == queued {
			id = l.id
			at--
		}
	}
	return id
}

// aimAtOrphan takes the name and mostly the mode of a lock that waits for adoption.
func (c *chooser) aimAtOrphan(req *LockRequest) {
	for _, e := range c.t.retained.All() {
		if slot := c.t.keptBy(e.Number).head; slot != 0 && e.Until == retained.Adoption {
			l := c.t.locks.Get(slot)
			r := c.t.resources.Get(l.resource)
			req.Name, req.Lockspace = slices.Clone(c.t.nameOf(r)), r.lockspace
			if c.pick(4) != 0 {
				req.Mode = l.granted
			}
			return
		}
	}
}

// space returns a lockspace, mostly the first that the session has joined.
func (c *chooser) space(s Session) uint32 {
	if c.pick(10) != 0 {
		for sp := range c.t.Spaces(s) {
			return sp.Number
		}
	}
	return uint32(c.pick(int(c.t.lastSpace) + 2))
}

// anySpace returns a lockspace that exists, 0 if there is none.
func (c *chooser) anySpace() uint32 {
	if len(c.t.spaces) == 0 {
		return 0
	}
	return c.t.spaces[c.pick(len(c.t.spaces))].Number
}

func (c *chooser) join() JoinRequest {
	req := JoinRequest{
		Name:      one(c, []byte("gfs"), []byte("gfs"), []byte("ocfs"), bytes.Repeat([]byte("l"), 64), nil),
		Policy:    retained.Policy(max(c.pick(15)-12, 0)),
		Exclusive: c.pick(12) == 0, Existing: c.pick(12) == 0, KeepValues: c.pick(3) == 0, FairRanges: c.pick(3) == 0,
		ValueLen: one[uint8](c, 0, 0, 0, 0, 0, 0, 32, 8, 255),
	}
	if req.Policy == retained.PolicyLease || c.pick(30) == 0 {
		req.Lease = one[uint32](c, 10, 10, 20, 0, MaxLease+1)
		req.MinLease = one[uint32](c, 0, 0, 15)
	}
	return req
}

func (c *chooser) mode() Mode {
	if c.pick(50) == 0 {
		return modes
	}
	return Mode(c.pick(modes))
}

// flags combines useful flags, and sometimes any, with an owner and a timeout.
func (c *chooser) flags(useful ...Flags) (f Flags, options WaitOptions) {
	for range one(c, 0, 0, 0, 1, 1, 2, 3) {
		f |= one(c, useful...)
	}
	if c.pick(40) == 0 {
		f |= 1 << c.pick(32)
	}
	if c.values {
		f = f&^(Cached|Delegation|Report|AwaitReports) | one(c, 0, ValBlk)
	}
	if c.unruly && c.pick(3) != 0 {
		f = one(c, NoOrder, NoOrder, NoOrder|AltPR, NoOrder|AltCW, NoOrder|HeadQue, HeadQue)
	}
	options.Owner = uint64(max(0, c.pick(6)-3))
	if c.owners {
		options.Owner = uint64(c.pick(2) + 1)
	}
	if c.pick(10) == 0 {
		f |= Timeout
		options.Timeout = uint32(c.pick(8) * 100)
	}
	return f, options
}

// name returns names of all lengths that matter.
func (c *chooser) name() []byte {
	n := c.pick(c.names)
	name := bytes.Repeat([]byte{byte(n), byte(n >> 8), 0, 0xff}, 64)
	if c.pick(100) == 0 {
		return name[:256*c.pick(2)]
	}
	return name[:[...]int{8, 26, 27, 255}[n%4]]
}

func (c *chooser) value() []byte {
	return one(c, nil, []byte("val"), []byte("other"), bytes.Repeat([]byte("v"), 8*c.pick(6)+1))
}

// mask matches all names, or some.
func (c *chooser) mask() []byte {
	name := c.name()
	name = name[:c.pick(min(len(name), 30)+1)]
	if len(name) > 0 && c.pick(2) == 0 {
		name[c.pick(len(name))] = anyByte
	}
	return one(c, nil, nil, name)
}

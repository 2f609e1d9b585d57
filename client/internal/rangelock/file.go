package rangelock

import (
	"cmp"
	"slices"
	"time"

	"lock_gulmd/client/internal/locks"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/ranges"
)

// maxSpans is how many ranges a file may have that this node serves. The servers are faster with more.
const maxSpans = 256

// file is a file with byte ranges. The session's mutex protects it.
type file struct {
	space *Space
	name  string
	// lock is held while the file is delegated to this node, else nil.
	lock *locks.Lock
	// asked is closed when it is known whether the file is delegated, nil if no caller asks for that and the file has not just
	// overflowed. It is not asked before next.
	asked chan struct{}
	next  time.Time
	// round of the cache in which it was used.
	round uint32

	// The rest is empty unless the file is delegated.
	held    map[Owner]ranges.List
	spans   int // in held
	waiting []*call
}

func (f *file) isUnused() bool { return f.spans+len(f.waiting) == 0 }

// extraSpans returns what a file with so many ranges adds to delegations.extra.
func extraSpans(count int) int { return max(count-1, 0) }

// hasRoomFor reports whether the node may serve the ranges that a request would add.
func (f *file) hasRoomFor(msg *gulmv1.Request) bool {
	d := &f.space.delegations
	if d.extra+2 <= d.room { // no request adds more
		return true
	}
	if op := msg.GetOp(); op != gulmv1.Op_OP_RANGE_LOCK && op != gulmv1.Op_OP_RANGE_UNLOCK {
		return true
	}
	before := f.held[Owner(msg.GetRangeOwner())]
	more := extraSpans(f.spans+len(before.Set(spanAfter(msg)))-len(before)) - extraSpans(f.spans)
	return more <= 0 || d.extra+more <= d.room
}

// spanAfter returns what a request that locks, unlocks or closes makes of its bytes.
func spanAfter(msg *gulmv1.Request) ranges.Span {
	to := ranges.NewSpan(msg.GetRangeStart(), msg.GetRangeEnd(), ranges.Write)
	switch {
	case msg.GetOp() == gulmv1.Op_OP_RANGE_CLOSE:
		return ranges.Everything
	case msg.GetOp() == gulmv1.Op_OP_RANGE_UNLOCK:
		to.Mode = ranges.Nothing
	case msg.GetMode() == Read.mode():
		to.Mode = ranges.Read
	}
	return to
}

func releasesRanges(msg *gulmv1.Request) bool {
	return msg.GetOp() == gulmv1.Op_OP_RANGE_UNLOCK || msg.GetOp() == gulmv1.Op_OP_RANGE_CLOSE
}

// spanOf and rangeOf convert ranges.
func spanOf(r Range) ranges.Span {
	if r.Kind == Read {
		return ranges.NewSpan(r.Start, r.End, ranges.Read)
	}
	return ranges.NewSpan(r.Start, r.End, ranges.Write)
}

func rangeOf(owner Owner, s ranges.Span) Range {
	r := Range{Owner: owner, Start: s.Start, End: s.End, Kind: Read}
	if s.Mode == ranges.Write {
		r.Kind = Write
	}
	return r
}

// start grants a request, refuses it, or lets it wait.
func (f *file) start(c *call) {
	switch {
	case f.isFree(c.wanted):
		f.grant(c)
		f.changed()
	case c.flags&locks.NoQueue != 0:
		c.end(0, gulmerr.ErrTryFailed)
	default:
		c.file, c.since = f, time.Now()
		f.waiting = append(f.waiting, c)
		// Then the search for deadlocks and gulm_tool see it.
		c.timer = time.AfterFunc(locks.LocalLimit, c.tellServers)
	}
}

func (f *file) grant(c *call) {
	f.set(c.wanted.Owner, spanOf(c.wanted))
	c.end(f.lock.Grant(), nil)
}

func (f *file) set(owner Owner, to ranges.Span) {
	before := f.held[owner]
	after := before.Set(to)
	count := f.spans + len(after) - len(before)
	f.space.delegations.extra += extraSpans(count) - extraSpans(f.spans)
	f.spans = count
	if len(after) == 0 {
		delete(f.held, owner)
	} else {
		f.held[owner] = after
	}
}

// isFree reports whether no other owner holds a range that conflicts.
func (f *file) isFree(r Range) bool {
	want := spanOf(r)
	for owner, held := range f.held {
		if owner != r.Owner && slices.ContainsFunc(held, want.Conflicts) {
			return false
		}
	}
	return true
}

// changed grants what has become free. While the locks are lost the requests wait on, and so go to the servers.
func (f *file) changed() {
	for at := 0; at < len(f.waiting) && f.space.table.core.Live.Check() == nil; at++ {
		if c := f.waiting[at]; f.isFree(c.wanted) {
			f.waiting = slices.Delete(f.waiting, at, at+1)
			c.leaveFile()
			f.grant(c)
			at = -1 // its owner may have had more there
		}
	}
	if f.spans > maxSpans {
		f.giveBack()
	}
}

// unlock gives up what an owner holds in a range.
func (f *file) unlock(r Range) {
	f.set(r.Owner, ranges.NewSpan(r.Start, r.End, ranges.Nothing))
	f.changed()
}

// closeOwner gives up all that an owner holds and waits for.
func (f *file) closeOwner(owner Owner) {
	for _, c := range slices.Clone(f.waiting) {
		if c.wanted.Owner == owner {
			f.withdraw(c)
		}
	}
	f.set(owner, ranges.Everything)
	f.changed()
}

// withdraw ends a request that waits.
func (f *file) withdraw(c *call) {
	f.waiting = slices.DeleteFunc(f.waiting, func(w *call) bool { return w == c })
	c.leaveFile()
	c.end(0, gulmerr.ErrCanceled)
}

// conflicts returns the ranges of other owners that conflict, by start and owner.
func (f *file) conflicts(r Range) (found []Conflict) {
	t := f.space.table
	want := spanOf(r)
	for owner, held := range f.held {
		for _, s := range held {
			if owner != r.Owner && want.Conflicts(s) {
				found = append(found, Conflict{Range: rangeOf(owner, s), Node: t.core.Config().Node, Session: t.core.Number()})
			}
		}
	}
	slices.SortFunc(found, func(a, b Conflict) int {
		return cmp.Or(cmp.Compare(a.Start, b.Start), cmp.Compare(a.Owner, b.Owner))
	})
	return found
}

// leaveFile is for a request that does not wait in a file any more. It keeps the rest of its timeout.
func (c *call) leaveFile() {
	c.timer.Stop()
	c.file = nil
	if m := c.req.Msg; m.GetFlags()&uint32(gulmv1.Flag_FLAG_TIMEOUT) != 0 {
		passed := time.Since(c.since).Milliseconds()
		m.TimeoutMs = uint32(max(1, int64(m.GetTimeoutMs())-passed))
	}
}

// tellServers leaves the file to the servers if the request still waits in it.
func (c *call) tellServers() {
	t := c.space.table
	t.core.Mu.Lock()
	defer t.core.Mu.Unlock()
	if t.core.Cause() == nil && c.file != nil {
		c.file.giveBack()
	}
}

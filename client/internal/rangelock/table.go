package rangelock

import (
	"context"

	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/internal/locks"
	"lock_gulmd/client/internal/rangebook"
	"lock_gulmd/client/internal/stream"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// Table has the calls for byte ranges of a session, in all its lockspaces.
type Table struct {
	core     *core.Session
	makeRoom func(context.Context) bool

	// The session's mutex protects the rest.
	calls map[uint64]*call
	// owners counts the calls of NewOwner.
	owners uint64
}

// NewTable returns an empty table. makeRoom is called for a request that a limit has refused, and reports whether to repeat it.
func NewTable(s *core.Session, makeRoom func(context.Context) bool) *Table {
	return &Table{core: s, makeRoom: makeRoom, calls: map[uint64]*call{}}
}

// NewOwner returns a new owner, above those of an earlier process of the session.
func (t *Table) NewOwner() Owner {
	t.core.Mu.Lock()
	defer t.core.Mu.Unlock()
	t.owners++
	earlier := max(t.core.Numbers.First, 1) - 1
	return ofNode | Owner(earlier+t.owners)
}

// Event passes an event to its call, and reports false if there is none. The mutex is held.
func (t *Table) Event(e *gulmv1.Event) bool {
	c := t.calls[e.GetLock()]
	if c != nil {
		c.handleEvent(e)
	}
	return c != nil
}

// End ends all calls with the session. The mutex is held.
func (t *Table) End(why error) {
	for _, c := range t.calls {
		c.end(0, why)
	}
}

// knowsAllRanges is false for a node daemon that has taken its session over. An undo could release a range of the earlier process.
func (t *Table) knowsAllRanges() bool { return !t.core.TookOver() }

// Space has the byte ranges of a session in one lockspace.
type Space struct {
	table *Table
	core  *core.Space
	locks *locks.Space
	// maxFiles is how many files may be delegated to this node.
	maxFiles int

	// The session's mutex protects the rest.
	delegations delegations
	book        rangebook.Book // the byte ranges that the servers have
}

// NewSpace returns the ranges of a lockspace that is being joined. Up to maxFiles files are delegated, and none if ranges must be granted
// in the order of their requests.
func (t *Table) NewSpace(joined *core.Space, l *locks.Space, maxFiles int, fair bool) *Space {
	sp := &Space{table: t, core: joined, locks: l, maxFiles: maxFiles}
	sp.delegations = delegations{space: sp, files: map[string]*file{}, off: fair}
	if !t.core.TookOver() { // else ReleaseEarlier comes first
		sp.delegations.most = maxFiles
	}
	return sp
}

// HasRanges reports whether an owner holds a range, at the servers or here. The mutex is held.
func (sp *Space) HasRanges() bool {
	for _, f := range sp.delegations.files {
		if f.spans > 0 {
			return true
		}
	}
	return sp.book.HasRanges()
}

// IsUndoing reports whether a failed call may still have a range. The mutex is held.
func (sp *Space) IsUndoing() bool { return sp.book.IsUndoing() }

// Abandoned returns what is closed at the end of some call whose caller has returned, nil if there is none. The mutex is held.
func (sp *Space) Abandoned() <-chan struct{} {
	for _, c := range sp.table.calls {
		if c.space == sp && c.isAbandoned() {
			return c.ended
		}
	}
	return nil
}

// Withdrawn forgets the ranges and ends the calls that the request r has withdrawn: those in the files whose names match. The mutex is held.
func (sp *Space) Withdrawn(r *stream.Request, matches func(name string) bool) {
	sp.book.Forget(matches)
	sp.endCallsBefore(r, func(c *call) bool { return matches(c.name) })
}

// Left ends the calls of a lockspace that was left: the servers have withdrawn their
// requests without an event. The mutex is held.
func (sp *Space) Left() {
	for _, c := range sp.table.calls {
		if c.space == sp {
			c.endAcknowledged(0, gulmerr.ErrNoLockspace)
		}
	}
}

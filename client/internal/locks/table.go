package locks

import (
	"log/slog"

	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/internal/stream"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// Table has the locks of a session, in all its lockspaces.
type Table struct {
	core *core.Session
	// mistakes gets those of the caller that no result can tell.
	mistakes *slog.Logger
	announce func(lockspace, name string, mode Mode) []byte

	// The session's mutex protects the rest.
	claims    map[uint64]*Claim
	callbacks callbackQueue
	// drained: a logout has stopped waiting for earlier calls, so no lock may change any more.
	drained bool
	// usesPersistent: a request has had the flag Persistent.
	usesPersistent bool
	// forgotten are locks whose contexts ended when the locks were lost for the time with the number forgottenAt.
	forgotten   []*Claim
	forgottenAt uint64
}

// NewTable returns an empty table. announce returns gulmv1.Request.Announce for each new lock.
func NewTable(s *core.Session, mistakes *slog.Logger, announce func(lockspace, name string, mode Mode) []byte) *Table {
	return &Table{core: s, mistakes: mistakes, announce: announce, claims: map[uint64]*Claim{}, callbacks: newCallbackQueue()}
}

// Event passes an event to its lock, and reports false if there is none. The mutex is held.
func (t *Table) Event(e *gulmv1.Event) bool {
	l := t.claims[e.GetLock()]
	if l != nil {
		l.handleEvent(e)
	}
	return l != nil
}

// End ends all locks with the session. The mutex is held.
func (t *Table) End(why error) {
	for _, l := range t.claims {
		l.endWithSession(why)
	}
	clear(t.claims)
}

// SetDrained says whether a logout has stopped waiting for earlier calls. If so, no lock changes any more. The mutex is held.
func (t *Table) SetDrained(drained bool) { t.drained = drained }

// UsesPersistent reports whether a request has had the flag Persistent. The mutex is held.
func (t *Table) UsesPersistent() bool { return t.usesPersistent }

// GivesBack reports whether a call of OnGiveBack is queued or running. The mutex is held.
func (t *Table) GivesBack() bool { return t.callbacks.giveBacksDue > 0 }

// Subject returns the resource and the lockspace of a request, and false if that is not for a lock.
func Subject(r *stream.Request) (name, lockspace string, ok bool) {
	if l, ok := r.Of.(*Claim); ok {
		return l.name, l.space.name, true
	}
	return "", "", false
}

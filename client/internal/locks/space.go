package locks

import (
	"context"
	"time"

	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/internal/lockstate"
	"lock_gulmd/proto/timing"
)

// Options are the settings of a Space. They are those of client.JoinOptions.
type Options struct {
	ValueLen int
	// Cache, OnBlocking and OnResult may be nil.
	Cache      *Cache
	OnBlocking func(l *Lock, wanted Mode)
	OnResult   func(l *Lock, err error)
}

// Space has the locks of a session in one lockspace.
type Space struct {
	table      *Table
	core       *core.Space
	name       string
	onBlocking func(*Lock, Mode)
	onResult   func(*Lock, error)
	cache      *cache // nil without Options.Cache

	// The session's mutex protects the rest.
	// valueLen is the length of value blocks, 0 while it is not known.
	valueLen int
	// locks counts the locks of callers, abandoned those whose requests are being withdrawn.
	locks, abandoned int
	// noneAbandoned, if not nil, is closed when abandoned becomes 0.
	noneAbandoned chan struct{}
	queued        map[string][]*Claim // by resource, in the order of the servers' queue: see places.go
	warnedOfBusy  bool
}

// NewSpace returns the locks of a lockspace that is being joined. The mutex is held.
func (t *Table) NewSpace(joined *core.Space, o Options) *Space {
	sp := &Space{
		table: t, core: joined, name: joined.Name(), onBlocking: o.OnBlocking, onResult: o.OnResult,
		valueLen: o.ValueLen, queued: map[string][]*Claim{},
	}
	if o.Cache != nil {
		sp.cache = &cache{Cache: *o.Cache, space: sp, began: time.Now(), names: map[string]*cachedName{}, wake: make(chan struct{}, 1)}
		t.core.Running.Go(func() { sp.cache.run(t.core.Context()) })
	}
	return sp
}

// Count returns how many locks callers hold or have requested. The mutex is held.
func (sp *Space) Count() int { return sp.locks }

// Abandoned returns nil unless a lock or request that no caller has is being given back, and then what is closed when none is any more.
// The mutex is held.
func (sp *Space) Abandoned() <-chan struct{} {
	if sp.abandoned <= 0 {
		return nil
	}
	if sp.noneAbandoned == nil {
		sp.noneAbandoned = make(chan struct{})
	}
	return sp.noneAbandoned
}

// removeAbandoned counts a lock whose request has been withdrawn.
func (sp *Space) removeAbandoned() {
	sp.abandoned--
	sp.table.core.NoteProgress()
	if sp.abandoned == 0 {
		sp.EndWaits()
	}
}

// EndWaits wakes those who wait for Abandoned, as the end of the session must. The mutex is held.
func (sp *Space) EndWaits() {
	if sp.noneAbandoned != nil {
		close(sp.noneAbandoned)
		sp.noneAbandoned = nil
	}
}

// Left ends the goroutine of the cache. The mutex is held.
func (sp *Space) Left() {
	if sp.cache != nil {
		timing.WakeUp(sp.cache.wake)
	}
}

// Lapse is for a lease that has run out. It makes sure that no later caller gets what the node has kept, and reports whether OnGiveBack
// may have had something to write. The mutex is held.
func (sp *Space) Lapse() (mayBeDirty bool) {
	mayBeDirty = sp.cache.writesBack() && len(sp.cache.names) > 0
	for _, l := range sp.table.claims {
		if l.space == sp && l.in != nil {
			l.final = true
		}
	}
	sp.GiveAllBack()
	return mayBeDirty
}

// Holds reports whether a caller holds a lock, which leaves out delegations. The mutex is held.
func (sp *Space) Holds() bool {
	for _, l := range sp.table.claims {
		if l.space == sp && l.IsHeld() && l.onWanted == nil {
			return true
		}
	}
	return false
}

// RemoveLocks removes the lockspace's locks on names that match a mask: the next request ends
// them on the servers. Calls that wait for one fail with err. It returns what ends the contexts
// of the locks, to be called without the mutex.
func (sp *Space) RemoveLocks(mask []byte, err error) (ends []context.CancelCauseFunc) {
	sp.table.callbacks.revoke(sp, mask, err)
	for _, l := range sp.table.claims {
		if l.space != sp || !Matches(mask, l.name) {
			continue
		}
		if l.in != nil && l.hasSurplus() && l.owed == NL && !l.returning {
			sp.cache.giveBack(l, NL) // or the servers would invalidate its value block, or retain it
		}
		if l.isUnused() {
			sp.cache.forget(l)
		}
		if l.state.Phase() == lockstate.Gone {
			continue
		}

		abandoned := l.onWanted != nil && l.returning || l.state.Phase() == lockstate.Requested && l.call.abandoned
		if l.call != nil {
			l.endCall(l.call, err)
		}
		l.remove()
		if abandoned {
			sp.removeAbandoned()
		} else {
			sp.locks--
		}

		if l.cancel != nil {
			ends = append(ends, l.cancel)
		}
	}
	return ends
}

// Matches reports whether a mask matches a name; see client.Gulm.DropExpired.
func Matches(mask []byte, name string) bool {
	if len(mask) > len(name) {
		return false
	}
	for i, b := range mask {
		if b != 0xff && b != name[i] {
			return false
		}
	}
	return true
}

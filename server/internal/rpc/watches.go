package rpc

import "lock_gulmd/proto/gulmerr"

const (
	// maxWatches bounds the memory of watches, which last for as long as their callers like.
	maxWatches = 1 << 15
	// callerWatches is the share of one caller. It exceeds what a node daemon allows one of its users by default.
	callerWatches = maxWatches / 4
	// reservedWatches are open to each caller even when the others have taken all.
	reservedWatches = 16
)

// Watch counts a watch of a node, server or person until end is called once. Beyond a limit it returns ErrLimit.
func (l *Limiter) Watch(caller string) (end func(), err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch own := l.watchesOf[caller]; {
	case own >= callerWatches:
		l.logRefusal("too many watches of one node", callerWatches, caller)
		return nil, gulmerr.New(gulmerr.ErrLimit, "%s has %d watches at this lock server: close those that it no longer reads", caller, own)
	case own >= reservedWatches && l.watches >= maxWatches:
		l.logRefusal("too many watches", maxWatches, caller)
		return nil, gulmerr.New(gulmerr.ErrLimit, "this lock server has %d watches, and %s has %d of them: close those that it no longer reads", l.watches, caller, own)
	}
	l.watches++
	l.watchesOf[caller]++
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.watches--
		if l.watchesOf[caller]--; l.watchesOf[caller] == 0 {
			delete(l.watchesOf, caller)
		}
	}, nil
}

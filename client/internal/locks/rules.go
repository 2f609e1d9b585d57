package locks

import "lock_gulmd/client/internal/lockstate"

// Rules replace the usual ones for the identity and the value block of one lock, as GULM needs. The mutex is held in all methods.
type Rules interface {
	// Earlier returns the lock that the same holder has already, nil for none.
	Earlier() *Lock
	// Add is called when the lock is requested. Drop follows when its holder may take another, and may be repeated.
	Add(*Lock)
	Drop(*Lock)
	// Request precedes each request for the lock or a conversion.
	Request()
	// ValueFlag returns Value if a request that takes the lock to mode next, NL for an unlock, uses the value block.
	ValueFlag(state *lockstate.Lock, next Mode) Flag
	// Read follows a grant that has read the value block.
	Read(state *lockstate.Lock)
	// Shown returns the status that the holder sees, and whether it sees a value block.
	Shown(state *lockstate.Lock) (_ lockstate.Status, hasValue bool)
}

// Rules returns those of the lock's first request, nil for none. The mutex is held.
func (l *Claim) Rules() Rules { return l.rules }

// dropHolder lets the holder of a lock with Rules take another. The node may keep this one until OnGiveBack has returned.
func (l *Claim) dropHolder() {
	if l.rules != nil {
		l.rules.Drop(l.first)
	}
}

package locks

// A delegation is a lock that no caller has: the node holds it in order to serve something else by itself.

// NewDelegation returns such a lock, which is not requested yet. Neither the cache nor the callbacks of the lockspace see it. onWanted is
// called under the mutex when others want it; without one, the lock is unlocked like any other.
func (sp *Space) NewDelegation(name string, onWanted func()) *Lock {
	l := sp.newClaim(name)
	l.lockExtras, l.cachedLock = &lockExtras{onWanted: onWanted}, &cachedLock{}
	return l
}

// Keep takes a delegation that was granted from the caller that has requested it. It reports false, and changes nothing, if others want it
// already. The mutex is held.
func (l *Claim) Keep() bool {
	if !l.blocks {
		l.space.locks--
	}
	return !l.blocks
}

// Reject releases a delegation that was granted, instead of Keep. The mutex is held.
func (l *Claim) Reject() {
	l.space.locks--
	l.space.abandoned++
	l.releaseUnused()
}

// BeginReturn is called before the servers are told what was served under a delegation. Leaving waits from then on. The mutex is held.
func (l *Claim) BeginReturn() {
	l.returning = true
	l.space.abandoned++
}

// FinishReturn releases the delegation, unless it has ended meanwhile. The mutex is held.
func (l *Claim) FinishReturn() {
	if l.IsHeld() {
		l.releaseUnused()
	}
}

// Grant returns the token of the newest grant. The mutex is held.
func (l *Claim) Grant() uint64 { return l.state.Token() }

package timing

import "sync"

// Turnstile is a mutex whose waiters do not stop the clock of a simulation. The zero value is unlocked.
type Turnstile struct {
	once sync.Once
	// Held has one element while it is locked.
	Held chan struct{}
}

// Lock implements sync.Locker.
func (t *Turnstile) Lock() {
	t.once.Do(func() { t.Held = make(chan struct{}, 1) })
	t.Held <- struct{}{}
}

// Unlock implements sync.Locker.
func (t *Turnstile) Unlock() { <-t.Held }

package runcmd

import (
	"os"
	"sync"
	"time"
)

// A spare is a Guard with a process and no job. A process takes longer to start than a lock to move, so that is done before the grant.
// Only speed depends on a spare, and it exits with its starter.

const (
	// restPatience is how long a release waits for a guard to become a spare, before it kills that.
	restPatience = 100 * time.Millisecond
	// spareIdle is how long a coprocess keeps a spare for its next lock.
	spareIdle = 100 * time.Millisecond
)

// newSpare returns nil after an error, which Start then meets and reports. It does not wait for the process.
func newSpare() *Guard {
	g := &Guard{}
	if g.openOwnMark() != nil || g.openRunDir(runDir()) != nil || g.fork(g.ownMark) != nil {
		g.Discard()
		return nil
	}
	return g
}

// isSpareFor reports whether a job needs the spare, and has its run directory: that may have been replaced during the wait.
func (g *Guard) isSpareFor(terms Terms) bool {
	own, ownErr := g.runDir.Stat()
	current, err := os.Stat(terms.RunDir)
	return terms.Lease != 0 && ownErr == nil && err == nil && os.SameFile(own, current)
}

// employ gives the spare its terms. After false it has no process.
func (g *Guard) employ() bool {
	terms := g.terms
	terms.OpensMark = true
	if g.ask(terms, startPatience) != nil {
		g.Stop()
	}
	return g.pid != 0
}

// rest reports whether the guard process has confirmed that it sends no signal to its job, and waits for another.
func (g *Guard) rest() bool {
	return g.pid != 0 && g.ask(wordRest, restPatience) == nil
}

// spareGuards has the guards of the locks that a coprocess has just released. The zero value is ready.
type spareGuards struct {
	mu sync.Mutex
	// idle has the timer that discards each. A guard belongs to whoever stops that.
	idle map[*Guard]*time.Timer
}

// put takes a guard that rests.
func (s *spareGuards) put(g *Guard) {
	_ = g.mark.Close() // the next job may be of another session
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.idle == nil {
		s.idle = map[*Guard]*time.Timer{}
	}
	s.idle[g] = time.AfterFunc(spareIdle, func() {
		g.Discard()
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.idle, g)
	})
}

// take returns nil if there is none, also for a nil receiver.
func (s *spareGuards) take() *Guard {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for g, discard := range s.idle {
		if discard.Stop() {
			delete(s.idle, g)
			return g
		}
	}
	return nil
}

package succession

import (
	"sync"
	"time"
)

const (
	// promiseTime is how long a promised vote is kept for its candidate. An election takes less.
	promiseTime = 150 * time.Millisecond
	// shunTime is the head start of the other candidates over one whose client port does not answer.
	shunTime = 2 * askLimit
)

// promises are the votes that this server has promised, and those for which it has asked.
type promises struct {
	mu       sync.Mutex
	asked    map[string]bool // servers that owe an answer
	promised string          // who has this server's next vote, until
	until    time.Time
	// shunned is when this server first denied a candidate its promise in shunnedTerm.
	shunned     time.Time
	shunnedTerm uint64
}

// promise keeps this server's next vote for a candidate, unless another one has it. So no two
// candidates have a majority at once, and tie the vote. latency is how much longer than usual the candidate needs.
func (s *promises) promise(candidate string, latency time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if s.promised != candidate && now.Before(s.until) {
		return false
	}
	s.promised, s.until = candidate, now.Add(promiseTime+latency)
	return true
}

// release ends the promise to a candidate.
func (s *promises) release(candidate string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.promised == candidate {
		s.until = time.Time{}
	}
}

// ask reports whether a server may be asked, since it has answered all earlier questions.
func (s *promises) ask(server string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.asked[server] {
		return false
	}
	s.asked[server] = true
	return true
}

func (s *promises) answered(server string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.asked, server)
}

// shuns reports whether the head start of reachable candidates still lasts in a term. The first call begins it.
func (s *promises) shuns(term uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.shunnedTerm != term {
		s.shunned, s.shunnedTerm = time.Now(), term
	}
	return time.Since(s.shunned) < shunTime
}

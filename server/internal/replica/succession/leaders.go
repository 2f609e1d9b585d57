package succession

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// Leaders remembers when raft has found and lost its leaders.
type Leaders struct {
	server string

	mu      sync.Mutex
	leader  string        // another server that leads, or ""
	led     time.Time     // when another server led last, if none does
	turned  time.Time     // when raft last found or lost a leader, this server included
	changed chan struct{} // closed when there may be a leader again
	silent  string        // the leader that was silent for too long when it was last looked for, or ""

	vacancies vacancies
}

func newLeaders(server string) *Leaders {
	return &Leaders{server: server, changed: make(chan struct{})}
}

// setSilent records which leader is silent, "" for none, and lets those who wait for a leader look again.
func (s *Leaders) setSilent(leader string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.silent = leader
	s.notifyChange()
}

// sinceTurn returns the time since a leader was found or lost.
func (s *Leaders) sinceTurn() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Since(s.turned)
}

// isSilent reports whether a leader is silent.
func (s *Leaders) isSilent(leader string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.silent == leader
}

// notifyChange lets those who wait for a leader look again. The caller holds mu.
func (s *Leaders) notifyChange() {
	close(s.changed)
	s.changed = make(chan struct{})
}

// Observe is called by raft, and notices new leaders.
func (s *Leaders) Observe(o *raft.Observation) bool {
	if now, ok := o.Data.(raft.LeaderObservation); ok {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.turned = time.Now()
		if s.leader != "" {
			s.led = s.turned
		}
		s.leader = string(now.LeaderID)
		s.vacancies.note(s.leader != "", o.Raft.CurrentTerm())
		if s.leader == s.server {
			s.leader = ""
		}
		s.notifyChange()
	}
	return false
}

// next returns a channel that is closed when there may be a leader.
func (s *Leaders) next() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.changed
}

// OtherLed returns when another server led last, as far as this one has noticed: now if one does,
// zero if none has since this server was started.
func (s *Leaders) OtherLed() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.leader != "" {
		return time.Now()
	}
	return s.led
}

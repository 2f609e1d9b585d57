package central

import (
	"maps"
	"slices"
	"time"

	"lock_gulmd/proto/timing"
)

// Version 3.1 of the protocol repeats nothing, so messages in both directions may be lost with the kernel's connection to the master. Each
// lockspace that has used it then takes the kernel's locks over as a new process would.

// addLink registers a connection, and returns false after Close. The kernel has one connection to the master at a time, so a new one
// ends the one before, even if this side has seen no reset.
func (m *Master) addLink(l *link) bool {
	if before := m.kernelLink(); before != nil && l.member == Number {
		_ = before.conn.Close()
		<-before.ended
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.ctx.Err() != nil {
		return false
	}
	if m.links[l] = true; l.member == Number {
		m.kernel = l
		close(m.connected)
	}
	return true
}

// kernelLink returns the kernel's connection to the master, nil if there is none.
func (m *Master) kernelLink() *link {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.kernel
}

// endLink is called after the last message of a connection. The kernel repeats its questions to the other members by itself.
func (m *Master) endLink(l *link) {
	_ = l.conn.Close()
	defer close(l.ended)
	lost := slices.DeleteFunc(m.allSpaces(), func(s *Space) bool { return !s.loseLink(l) })
	m.mu.Lock()
	if delete(m.links, l); m.kernel == l {
		m.kernel, m.connected, m.listening = nil, make(chan struct{}), time.Now()
	}
	m.mu.Unlock()
	for _, s := range lost {
		s.signalLost()
	}
}

func (s *Space) signalLost() {
	timing.WakeUp(s.lost)
}

func (m *Master) allSpaces() []*Space {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Collect(maps.Values(m.spaces))
}

// loseLink begins a takeover if the lockspace has used a connection that has ended, and reports whether it has.
func (s *Space) loseLink(l *link) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.link != l || s.isOver() || s.inherited { // in the last case the kernel is about to be stopped
		return false
	}
	s.log.Warn("connection of the dlm lost, recovering the kernel's locks")
	lookups := s.openLookups()
	s.forgetLocks()
	for _, k := range lookups {
		s.unanswered = append(s.unanswered, k.number)
	}
	return true
}

// Lost receives a value when messages of the kernel may have been lost. The lockspace then answers no request until the kernel has been
// stopped and started; see HasFormer.
func (s *Space) Lost() <-chan struct{} { return s.lost }

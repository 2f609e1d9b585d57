package stream

import (
	"sync"
	"time"
)

// silenceParts is in how many parts a silence is measured, to tell it from a pause of
// this process.
const silenceParts = 4

// silenceTimer notices that a server is silent for too long. Only time in which this
// process ran counts: after a pause the server's answers may be waiting to be read, and
// a new stream would take longer than reading them.
type silenceTimer struct {
	expired func()

	mu     sync.Mutex
	timer  *time.Timer
	part   time.Duration
	parts  int       // that passed without a sign of the server
	partAt time.Time // when the present part began
	idle   bool      // no sign is expected
	ended  bool
}

// newSilenceTimer calls expired after limit, unless it is reset or stopped before.
func newSilenceTimer(limit time.Duration, expired func()) *silenceTimer {
	s := &silenceTimer{expired: expired}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.timer = time.AfterFunc(limit/silenceParts, s.endPart)
	s.restart(limit, time.Now())
	return s
}

// reset starts the timer again, with a new limit.
func (s *silenceTimer) reset(limit time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.restart(limit, time.Now())
	s.timer.Reset(s.part)
}

func (s *silenceTimer) restart(limit time.Duration, now time.Time) {
	s.part, s.parts, s.partAt, s.idle = limit/silenceParts, 0, now, false
}

// expect starts the timer unless it runs: a sign of the server is expected from now on.
func (s *silenceTimer) expect(limit time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.idle {
		s.restart(limit, time.Now())
		s.timer.Reset(s.part)
	}
}

// rest stops the timer until expect or reset.
func (s *silenceTimer) rest() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.idle = true
	s.timer.Stop()
}

// isOver reports whether the limit has passed, and there was no sign of the server since.
func (s *silenceTimer) isOver() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.idle && s.parts >= silenceParts
}

func (s *silenceTimer) stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ended = true
	s.timer.Stop()
}

func (s *silenceTimer) endPart() {
	s.mu.Lock()
	last := !s.idle && s.countPart(time.Now())
	if !last && !s.idle && !s.ended {
		s.timer.Reset(s.part)
	}
	s.mu.Unlock()
	if last {
		s.expired()
	}
}

// countPart counts a part that has ended, and reports whether it was the last one. One
// that took twice as long as it should was a pause of this process: the count starts again.
// The caller holds mu.
func (s *silenceTimer) countPart(now time.Time) bool {
	took := now.Sub(s.partAt)
	if took < s.part {
		return false // the timer went off while it was reset
	}
	s.partAt = now
	if took >= 2*s.part {
		s.parts = 0
		return false
	}
	s.parts++
	return s.parts == silenceParts
}

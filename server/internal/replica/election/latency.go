package election

import (
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// peakHalfLife is how fast a slow write is forgotten once later ones are fast.
const peakHalfLife = 500 * time.Millisecond

// latencies records how long the other servers take for requests that they must write to disk: entries, votes and
// snapshots. It outlasts terms, so a new leader knows the disks from its election.
type latencies struct {
	mu       sync.Mutex
	byServer map[raft.ServerID]*latency
}

type latency struct {
	// pending has the start of each unanswered request, oldest first.
	pending []time.Time
	// last is the duration of the newest request that was written. peak is that of a slow one, which ended at peakAt.
	last, peak time.Duration
	peakAt     time.Time
}

// begin records the start of a request. The caller calls end with whether the server has written it.
func (s *latencies) begin(id raft.ServerID) (end func(written bool)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byServer == nil {
		s.byServer = map[raft.ServerID]*latency{}
	}
	if s.byServer[id] == nil {
		s.byServer[id] = &latency{}
	}
	l, began := s.byServer[id], time.Now()
	l.pending = append(l.pending, began)

	return func(written bool) {
		s.mu.Lock()
		defer s.mu.Unlock()
		i := slices.IndexFunc(l.pending, began.Equal)
		l.pending = slices.Delete(l.pending, i, i+1)
		if !written {
			return
		}
		if l.last = time.Since(began); l.last >= l.fadedPeak() {
			l.peak, l.peakAt = l.last, time.Now()
		}
	}
}

func (l *latency) fadedPeak() time.Duration { return l.peak >> (time.Since(l.peakAt) / peakHalfLife) }

// of returns how long a server is expected to take for its next write.
func (s *latencies) of(server string) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.byServer[raft.ServerID(server)]
	if l == nil {
		return 0
	}
	expected := max(l.last, l.fadedPeak())
	if len(l.pending) > 0 {
		expected = max(expected, time.Since(l.pending[0]))
	}
	return expected
}

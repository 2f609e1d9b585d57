package election

import (
	"slices"
	"sync"
	"time"
)

// roundTrips measures the network by the requests that need no write: heartbeats and pre-votes.
type roundTrips struct {
	mu       sync.Mutex
	byServer map[string]roundTrip
}

// roundTrip has the durations of the last requests to one server, newest first. They did not overlap, so a single pause,
// lost packet or new connection has lengthened only one of them.
type roundTrip struct {
	took  [3]time.Duration // 0 before there were that many
	ended time.Time
}

// sustained is 0 until there are two samples.
func (r roundTrip) sustained() time.Duration {
	shortest := min(r.took[0], r.took[1])
	if r.took[2] == 0 {
		return shortest
	}
	return min(shortest, r.took[2])
}

// record takes a request that has just been answered.
func (s *roundTrips) record(server string, began time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.byServer[server]
	if began.Before(before.ended) {
		return
	}
	if s.byServer == nil {
		s.byServer = map[string]roundTrip{}
	}
	took := max(time.Since(began), time.Microsecond)
	s.byServer[server] = roundTrip{took: [...]time.Duration{took, before.took[0], before.took[1]}, ended: time.Now()}
}

func (s *roundTrips) of(server string) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byServer[server].sustained()
}

// needed returns the round trip of the slowest server that an election without this one needs, 0 if none is known. It counts those
// that have answered within a time. One slow server of five thus delays nothing.
func (s *roundTrips) needed(within time.Duration, voters int) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	var all []time.Duration
	for _, r := range s.byServer {
		if time.Since(r.ended) < within {
			all = append(all, r.sustained())
		}
	}
	if len(all) == 0 {
		return 0
	}
	slices.Sort(all)
	return all[min(voters/2, len(all)-1)]
}

// RoundTrip returns the sustained round trip to a server, 0 if it is unknown.
func (t *Transport) RoundTrip(server string) time.Duration { return t.roundTrips.of(server) }

// noteRoundTrip records an answer that needed no write, and adapts the pace.
func (t *Transport) noteRoundTrip(server string, began time.Time) {
	t.roundTrips.record(server, began)
	_, voters := t.Others()
	if needed := t.roundTrips.needed(t.Pace().Expiry(), voters); needed > 0 {
		t.Pace().setRoundTrip(needed)
	}
}

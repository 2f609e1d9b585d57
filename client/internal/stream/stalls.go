package stream

import (
	"slices"
	"sync"
	"time"
)

const (
	// stallShare divides the expiry time into the delay of one heartbeat that counts as a stall. TCP needs that long only if it has
	// lost the same packet several times.
	stallShare = 6
	// minStall keeps a busy machine from being reported because of a short expiry time.
	minStall = time.Second
	// StallCount stalls within stallWindow are reported. A failover or a hiccup causes one.
	StallCount  = 3
	stallWindow = 45 * time.Second
)

// stalls has the ends of the newest times without acknowledgements. They show packet loss, which leaves most answers as fast
// as ever. The zero value is ready.
type stalls struct {
	mu   sync.Mutex
	ends []time.Time
}

// note records a stall that has lasted until now. The heartbeats that have queued up in it count once.
func (s *stalls) note(began, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.ends) > 0 && began.Before(s.ends[len(s.ends)-1]) {
		return
	}
	if len(s.ends) == StallCount {
		s.ends = slices.Delete(s.ends, 0, 1)
	}
	s.ends = append(s.ends, now)
}

// repeatedSince returns the end of the first of the newest StallCount stalls, and false unless all of them are recent.
func (s *stalls) repeatedSince(now time.Time) (time.Time, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.ends) < StallCount || now.Sub(s.ends[0]) > stallWindow {
		return time.Time{}, false
	}
	return s.ends[0], true
}

// noteStall takes the age that the proof of life had reached when a heartbeat was acknowledged.
func (k *Keeper) noteStall(age time.Duration) {
	usual := k.Live.Beat + k.Live.BeatShift + k.Servers.Latency()
	if now := time.Now(); age > usual+max(k.Servers.Expiry()/stallShare, minStall) {
		k.stalls.note(now.Add(-age+k.Live.Beat), now)
	}
}

// Stalls reports whether the acknowledgements of heartbeats keep stalling, and since when.
func (k *Keeper) Stalls(now time.Time) (since time.Time, repeated bool) {
	return k.stalls.repeatedSince(now)
}

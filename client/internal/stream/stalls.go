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
	// lossDelay is a little less than TCP waits before it sends a packet again.
	lossDelay = 150 * time.Millisecond
	// stallCount stalls or lossCount losses within stallWindow are reported. A failover or a hiccup causes one.
	stallCount  = 3
	lossCount   = 6
	stallWindow = 45 * time.Second
)

// stalls has the ends of the newest times without acknowledgements. They show packet loss, which leaves most answers as fast
// as ever. The zero value is ready.
type stalls struct {
	mu   sync.Mutex
	ends []time.Time
}

// note records a stall that has lasted until now, and keeps count of them. The heartbeats that have queued up in it count once.
func (s *stalls) note(began, now time.Time, count int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.ends) > 0 && began.Before(s.ends[len(s.ends)-1]) {
		return
	}
	if len(s.ends) == count {
		s.ends = slices.Delete(s.ends, 0, 1)
	}
	s.ends = append(s.ends, now)
}

// repeatedSince returns the end of the first of the newest count stalls, and false unless all of them are recent.
func (s *stalls) repeatedSince(now time.Time, count int) (time.Time, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.ends) < count || now.Sub(s.ends[0]) > stallWindow {
		return time.Time{}, false
	}
	return s.ends[0], true
}

// noteStall takes the age that the proof of life had reached when a heartbeat was acknowledged.
func (k *Keeper) noteStall(age time.Duration) {
	usual := k.Live.Beat + k.Live.BeatShift + k.Servers.Latency()
	now := time.Now()
	if age > usual+max(k.Servers.Expiry()/stallShare, minStall) {
		k.stalls.note(now.Add(-age+k.Live.Beat), now, stallCount)
	}
	// A busy machine causes such a short delay too, but no retransmission.
	count := k.Servers.Retransmits()
	if delay := k.Live.Age(); k.retransmits.Swap(count) != count && delay > k.Servers.Latency()+lossDelay {
		k.losses.note(now.Add(-delay), now, lossCount)
	}
}

// Stalls returns how often the acknowledgements of heartbeats have stalled since a time, 0 unless they keep doing so.
func (k *Keeper) Stalls(now time.Time) (since time.Time, count int) {
	if since, repeated := k.stalls.repeatedSince(now, stallCount); repeated {
		return since, stallCount
	}
	if since, repeated := k.losses.repeatedSince(now, lossCount); repeated {
		return since, lossCount
	}
	return time.Time{}, 0
}

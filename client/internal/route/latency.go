package route

import (
	"slices"
	"time"
)

// latencySamples is how many answers in a row must be slow before timeouts follow. One stall must not delay the next failover.
const latencySamples = 3

// NoteLatency records how long the master took to answer a login or a heartbeat.
func (l *Locator) NoteLatency(d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.latencies) == latencySamples {
		l.latencies = slices.Delete(l.latencies, 0, 1)
	}
	l.latencies = append(l.latencies, d)
}

// Latency returns how long the master has needed at least for its recent answers, 0 before the first.
func (l *Locator) Latency() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.latencies) == 0 {
		return 0
	}
	return slices.Min(l.latencies)
}

// Allow returns a timeout for so many answers of the master in a row: limit, or twice their measured time if that is longer.
func (l *Locator) Allow(limit time.Duration, answers int) time.Duration {
	return max(limit, time.Duration(2*answers)*l.Latency())
}

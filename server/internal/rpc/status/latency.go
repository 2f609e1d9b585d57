package status

import (
	"maps"
	"slices"
	"sync"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/replica"
)

// steadyTime is how long a latency must stay above its limit to be reported, and below it to be reported no longer.
const steadyTime = 4 * time.Second

// slowness remembers which latencies are above their limit. The zero value is ready.
type slowness struct {
	mu       sync.Mutex
	episodes map[slowPart]episode
}

// slowPart is the disk or the network of one server.
type slowPart struct {
	kind   diagnosis.Kind
	server string
}

// episode has the first and the newest moment at which a latency was above its limit, and its value then.
type episode struct {
	first, newest time.Time
	latency       time.Duration
}

func (e episode) isReported() bool { return e.newest.Sub(e.first) >= steadyTime }

// waits returns the records of the servers that are too slow for a failover.
func (s *slowness) waits(latencies map[string]replica.Latency, limit time.Duration) (out []*gulmv1.Wait) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now, episodes := time.Now(), map[slowPart]episode{}
	note := func(part slowPart, latency time.Duration) {
		e, open := s.episodes[part]
		switch {
		case latency > limit && !open:
			e = episode{now, now, latency}
		case latency > limit:
			e.newest, e.latency = now, latency
		case !e.isReported(), now.Sub(e.newest) >= steadyTime:
			return
		}
		episodes[part] = e
		if e.isReported() {
			out = append(out, diagnosis.Fact{Kind: part.kind, Server: part.server, Latency: e.latency, MaxLatency: limit}.Wait())
		}
	}
	for _, server := range slices.Sorted(maps.Keys(latencies)) {
		note(slowPart{diagnosis.KindDiskSlow, server}, latencies[server].Disk)
		note(slowPart{diagnosis.KindNetworkSlow, server}, latencies[server].Network)
	}
	s.episodes = episodes
	return out
}

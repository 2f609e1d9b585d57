package fencing

import (
	"sync"
	"time"

	"lock_gulmd/server/internal/master/arrival"
	"lock_gulmd/server/internal/state/member"
)

// returns records which machines seem to be back although their fence is pending.
type returns struct {
	mu sync.Mutex
	// since is when an incarnation's machine was back, away are lock servers that gave no
	// answer when their fence was to begin.
	since map[member.NodeID]time.Time
	away  map[member.NodeID]bool
}

func newReturns() returns {
	return returns{since: map[member.NodeID]time.Time{}, away: map[member.NodeID]bool{}}
}

// expected reports whether the machine of an incarnation may log in at any moment. answers is
// whether its lock server answers now.
func (r *returns) expected(id member.NodeID, answers bool) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !answers {
		r.away[id] = true
	} else if _, known := r.since[id]; r.away[id] && !known {
		r.since[id] = time.Now()
	}
	at, back := r.since[id]
	return back && time.Since(at) < arrival.ReturnGrace
}

// forget is for an incarnation whose fence is over.
func (r *returns) forget(id member.NodeID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.since, id)
	delete(r.away, id)
}

package election

import (
	"sync/atomic"
	"time"
)

const (
	// delayFactor: a leader is gone when it has been silent for so many times the longest
	// delay that was measured lately.
	delayFactor = 3
	// delayFall: a measured delay counts for less and less, by a second in so many.
	delayFall = 60
	// expiryShare bounds the silence to this part of the expiry time. What remains is for
	// the election and for the nodes to find the new master before they lose their locks.
	expiryShare = 3
)

// AdaptDelay returns the delay to reckon with after one more was seen: it rises at once
// and falls slowly with the time that has passed.
func AdaptDelay(known, seen, passed time.Duration) time.Duration {
	return max(seen, known-passed/delayFall)
}

// Pace is how long this server waits for others, adapted to the delays that it measures.
type Pace struct {
	least, most, lease time.Duration
	silence            atomic.Int64
	voteWrite          atomic.Pointer[timedWrite] // the newest one, nil before
}

type timedWrite struct {
	took  time.Duration
	ended time.Time
}

// NoteVoteWrite records how long a write of term or vote took.
func (p *Pace) NoteVoteWrite(took time.Duration) { p.voteWrite.Store(&timedWrite{took, time.Now()}) }

// ForVotes returns how long the others may need for their votes if their disks are as slow as this one: raft makes three
// writes for a vote. It is 0 unless this server is writing its own vote, or has just done so.
func (p *Pace) ForVotes() time.Duration {
	if w := p.voteWrite.Load(); w != nil && time.Since(w.ended) < 2*w.took {
		return 5 * w.took
	}
	return 0
}

func newPace(cfg Config) *Pace {
	p := &Pace{least: cfg.HeartbeatTimeout, most: max(cfg.HeartbeatTimeout, cfg.Expiry()/expiryShare), lease: cfg.LeaderLease}
	p.Adapt(0)
	return p
}

// Adapt sets the allowed silence for messages and timers that are late by up to delay.
func (p *Pace) Adapt(delay time.Duration) {
	p.silence.Store(int64(max(p.least, min(delayFactor*delay, p.most))))
}

// Allowed returns how long a leader may be silent at present.
func (p *Pace) Allowed() time.Duration { return time.Duration(p.silence.Load()) }

// Patience is a timeout for raft that the allowed silence never reaches.
func (p *Pace) Patience() time.Duration { return 2 * max(p.most, p.lease) }

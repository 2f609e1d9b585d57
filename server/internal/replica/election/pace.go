package election

import (
	"sync/atomic"
	"time"

	"lock_gulmd/server/internal/replica/guard"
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
	// roundTripShare: a round trip counts up to this part of the expiry time.
	roundTripShare = 4
	// resolution is the step in which measured latency counts, so that timeouts stay the same on a LAN with fast disks.
	resolution = 10 * time.Millisecond

	// FirstRequest is how many round trips a request on a new connection takes: TCP, TLS, the hello, and its own.
	FirstRequest = 4
	// voteWrites is how many writes raft makes for a vote.
	voteWrites = 3
)

// AdaptDelay returns the delay to reckon with after one more was seen: it rises at once
// and falls slowly with the time that has passed.
func AdaptDelay(known, seen, passed time.Duration) time.Duration {
	return max(seen, known-passed/delayFall)
}

// Pace is how long this server waits for others, adapted to the delays that it measures.
type Pace struct {
	least, lease time.Duration
	// expiry, roundTrip and sync are durations: the expiry time, the round trip that an election needs, and a synced write here.
	expiry, roundTrip, sync atomic.Int64
	// voterSync is the slowest synced write that was last reported of the voters, nil before.
	voterSync atomic.Pointer[timedWrite]
	silence   atomic.Int64
	voteWrite atomic.Pointer[timedWrite] // the newest one, nil before
}

type timedWrite struct {
	took  time.Duration
	ended time.Time
}

// NoteVoteWrite records how long a write of term or vote took. A stall does not count in full, or the next election could last for minutes.
func (p *Pace) NoteVoteWrite(took time.Duration) {
	p.voteWrite.Store(&timedWrite{min(took, guard.HungAfter), time.Now()})
}

// ForVotes returns how long the others may need for their votes. Their disks are taken to be as slow as they have
// reported, or as this one was for the vote that it has just written.
func (p *Pace) ForVotes() time.Duration {
	return max((voteWrites+2)*min(p.reportedSync(), p.most()).Truncate(resolution), p.forOwnVote())
}

// forOwnVote is ForVotes if their disks are like this one.
func (p *Pace) forOwnVote() time.Duration {
	if w := p.voteWrite.Load(); w != nil && time.Since(w.ended) < 2*w.took {
		return (voteWrites + 2) * w.took
	}
	return 0
}

// reportedSync forgets a report after an expiry time: that voter may have recovered, or be gone.
func (p *Pace) reportedSync() time.Duration {
	if w := p.voterSync.Load(); w != nil && time.Since(w.ended) < p.Expiry() {
		return w.took
	}
	return 0
}

// setVoterSync takes the leader's report about all voters.
func (p *Pace) setVoterSync(d time.Duration) { p.voterSync.Store(&timedWrite{d, time.Now()}) }

// raiseVoterSync takes the report of one voter.
func (p *Pace) raiseVoterSync(d time.Duration) {
	if d >= p.reportedSync() {
		p.setVoterSync(d)
	}
}

func newPace(cfg Config) *Pace {
	p := &Pace{least: cfg.HeartbeatTimeout, lease: cfg.LeaderLease}
	p.SetExpiry(cfg.Expiry())
	p.Adapt(0)
	return p
}

// Adapt sets the allowed silence for messages and timers that are late by up to delay. It returns how much of that is worth
// remembering: more than reaches the longest silence would only slow failovers for longer.
func (p *Pace) Adapt(delay time.Duration) time.Duration {
	p.silence.Store(int64(max(p.least, min(delayFactor*max(delay, p.RoundTrips(1)), p.most()))))
	return min(delay, p.most()/delayFactor)
}

// Allowed returns how long a leader may be silent at present.
func (p *Pace) Allowed() time.Duration { return time.Duration(p.silence.Load()) }

// Patience is a timeout for raft that the allowed silence never reaches.
func (p *Pace) Patience() time.Duration { return 2*max(p.most(), p.lease) + p.Succession() }

// Succession returns how much the measured latency adds to the time in which two followers can ask for promises, one after the
// other, and one of them for votes.
func (p *Pace) Succession() time.Duration { return p.RoundTrips(2*FirstRequest) + p.Candidacy() }

func (p *Pace) most() time.Duration { return max(p.least, p.Expiry()/expiryShare) }

// SetExpiry sets the expiry time, which bounds the other times.
func (p *Pace) SetExpiry(d time.Duration) { p.expiry.Store(int64(d)) }

// Expiry returns what SetExpiry has set.
func (p *Pace) Expiry() time.Duration { return time.Duration(p.expiry.Load()) }

// SetSync sets how long a synced write takes on this server.
func (p *Pace) SetSync(d time.Duration) { p.sync.Store(int64(d)) }

// Sync returns what SetSync has set, 0 before that.
func (p *Pace) Sync() time.Duration { return time.Duration(p.sync.Load()) }

func (p *Pace) setRoundTrip(d time.Duration) {
	p.roundTrip.Store(int64(min(d, p.Expiry()/roundTripShare).Truncate(resolution)))
}

// RoundTrips returns how long n round trips take on the slowest link that an election needs. Each timeout adds those that it covers.
func (p *Pace) RoundTrips(n int) time.Duration { return time.Duration(int64(n) * p.roundTrip.Load()) }

// Candidacy returns how much the measured latency adds to the time from a promise to the request for that vote.
func (p *Pace) Candidacy() time.Duration {
	return p.RoundTrips(2) + (voteWrites+1)*min(p.Sync(), p.most()).Truncate(resolution)
}

// Lease returns how long a leader stays while a majority leaves its requests unanswered. It does not rely on the
// measurement alone, since a delay may begin suddenly. It stays well below the expiry time, or the master would count an
// outage of the whole network as the silence of its nodes.
func (p *Pace) Lease() time.Duration {
	return max(p.lease, min(p.Expiry()/expiryShare+p.RoundTrips(FirstRequest), p.Expiry()/2))
}

package replica

import (
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// checksPerTimeout is how often a follower looks for its leader within
	// HeartbeatTimeout.
	checksPerTimeout = 20
	// delayFactor: a leader is gone when it has been silent for so many times the longest
	// delay that was measured lately.
	delayFactor = 3
	// delayFall: a measured delay counts for less and less, by a second in so many.
	delayFall = 60
	// expiryShare bounds the silence to this part of the expiry time. What remains is for
	// the election and for the nodes to find the new master before they lose their locks.
	expiryShare = 3
	// turnShare: followers let raft elect one after the other, in steps of this part of the
	// silence. If two did so at once, each would vote for itself.
	turnShare = 5
)

// adaptDelay returns the delay to reckon with after one more was seen: it rises at once
// and falls slowly with the time that has passed.
func adaptDelay(known, seen, passed time.Duration) time.Duration {
	return max(seen, known-passed/delayFall)
}

// pace is how long this server waits for others, adapted to the delays that it measures.
type pace struct {
	least, most, lease time.Duration
	silence            atomic.Int64
	voteWrite          atomic.Pointer[timedWrite] // the newest one, nil before
}

type timedWrite struct {
	took  time.Duration
	ended time.Time
}

func (p *pace) noteVoteWrite(took time.Duration) { p.voteWrite.Store(&timedWrite{took, time.Now()}) }

// forVotes returns how long the others may need for their votes if their disks are as slow as this one: raft makes three
// writes for a vote. It is 0 unless this server is writing its own vote, or has just done so.
func (p *pace) forVotes() time.Duration {
	if w := p.voteWrite.Load(); w != nil && time.Since(w.ended) < 2*w.took {
		return 5 * w.took
	}
	return 0
}

func newPace(cfg Config) *pace {
	p := &pace{least: cfg.HeartbeatTimeout, most: max(cfg.HeartbeatTimeout, cfg.Expiry()/expiryShare), lease: cfg.LeaderLease}
	p.adapt(0)
	return p
}

// adapt sets the allowed silence for messages and timers that are late by up to delay.
func (p *pace) adapt(delay time.Duration) {
	p.silence.Store(int64(max(p.least, min(delayFactor*delay, p.most))))
}

// allowed returns how long a leader may be silent at present.
func (p *pace) allowed() time.Duration { return time.Duration(p.silence.Load()) }

// patience is a timeout for raft that the allowed silence never reaches.
func (p *pace) patience() time.Duration { return 2 * max(p.most, p.lease) }

// sighting is what a follower knows of its leader at one moment.
type sighting struct {
	leader string // "" if this server leads, stands for election or knows no leader
	term   uint64
	heard  time.Time // newest message of the leader that was answered
}

func (r *Replica) sightLeader() sighting {
	_, leader := r.raft.LeaderWithID()
	s := sighting{term: r.raft.CurrentTerm(), heard: r.lastContact()}
	if r.raft.State() == raft.Follower {
		s.leader = string(leader)
	}
	return s
}

// watchLeader notices when the leader has been silent for longer than the measured delays
// explain. raft's own timer knows nothing of delays and fires at a random time within two
// timeouts: while there is a leader it is only the last resort. A leader watches its own disk.
func (r *Replica) watchLeader() {
	interval := r.cfg.HeartbeatTimeout / checksPerTimeout
	checked := time.Now()
	var delay time.Duration
	var last sighting
	var stalled stall
	for {
		select {
		case <-time.After(interval):
		case <-r.stop:
			return
		}
		passed := time.Since(checked)
		checked = checked.Add(passed)
		late := passed - interval

		// A silence that ended was a delay, unless another leader ended it.
		now, seen := r.sightLeader(), late
		if now.leader != "" && now.leader == last.leader && now.term == last.term {
			seen = max(seen, now.heard.Sub(last.heard))
		}
		delay, last = adaptDelay(delay, seen, passed), now
		r.pace.adapt(delay)

		// What came while this process did not run is still to be read.
		r.judgeLeader(now, checked.Sub(now.heard)-late)
		r.checkStall(&stalled, interval)
	}
}

// judgeLeader has the leader replaced if it was silent for too long.
func (r *Replica) judgeLeader(of sighting, silence time.Duration) {
	allowed := r.pace.allowed()
	silent := ""
	if silence >= allowed {
		silent = of.leader
	}
	r.succession.setSilent(silent)
	if of.leader == "" || silence >= allowed || !r.layer.isConnected(of.leader) {
		wakeUp(r.succession.wake)
	}
	// What a majority of trusted servers cannot decide is left to raft's own election.
	if of.leader != "" && silence < 2*allowed+r.turn(of.leader, of.term)*allowed/turnShare {
		r.setTimeouts(r.pace.patience())
		return
	}
	// The first timeout is lowered only once: raft's timers start again with each such change.
	if present := r.raft.ReloadableConfig().HeartbeatTimeout; present < r.pace.patience() {
		allowed = present
	}
	r.setTimeouts(allowed)
}

// turn returns this server's place among the followers of a leader. It is another one in
// the next term, so that no server wins all elections.
func (r *Replica) turn(leader string, term uint64) time.Duration {
	var followers []string
	for _, srv := range r.raft.GetConfiguration().Configuration().Servers {
		if srv.Suffrage == raft.Voter && string(srv.ID) != leader {
			followers = append(followers, string(srv.ID))
		}
	}
	place := slices.Index(followers, r.cfg.Server)
	if place < 0 {
		return 0 // it has no vote
	}
	return time.Duration((place + int(term%uint64(len(followers)))) % len(followers))
}

// raftTimeouts returns raft's heartbeat and election timeouts for a leader that may be silent for so long.
// raft wants neither below its lease.
func (c Config) raftTimeouts(silence time.Duration) (heartbeat, election time.Duration) {
	heartbeat = max(silence, c.LeaderLease)
	return heartbeat, max(heartbeat, c.ElectionTimeout)
}

// setTimeouts changes raft's timeouts. A follower whose first one becomes shorter looks at
// once how long its leader has been silent.
func (r *Replica) setTimeouts(silence time.Duration) {
	conf := r.raft.ReloadableConfig()
	heartbeat, election := r.cfg.raftTimeouts(silence)
	election = max(election, r.pace.forVotes())
	if conf.HeartbeatTimeout == heartbeat && conf.ElectionTimeout == election {
		return
	}
	conf.HeartbeatTimeout, conf.ElectionTimeout = heartbeat, election
	if err := r.raft.ReloadConfig(conf); err != nil {
		r.log.Error("timeouts between servers not changed", slog.String("server", r.cfg.Server), slog.Any("err", err))
	}
}

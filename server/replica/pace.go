package replica

import (
	"log/slog"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/tick"
	"lock_gulmd/server/replica/internal/election"
)

const (
	// checksPerTimeout is how often a follower looks for its leader within
	// HeartbeatTimeout.
	checksPerTimeout = 20
	// turnShare: followers let raft elect one after the other, in steps of this part of the
	// silence. If two did so at once, each would vote for itself.
	turnShare = 5
)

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
		delay, last = election.AdaptDelay(delay, seen, passed), now
		r.pace.Adapt(delay)

		// What came while this process did not run is still to be read.
		r.judgeLeader(now, checked.Sub(now.heard)-late)
		r.checkStall(&stalled, interval)
	}
}

// judgeLeader has the leader replaced if it was silent for too long.
func (r *Replica) judgeLeader(of sighting, silence time.Duration) {
	allowed := r.pace.Allowed()
	silent := ""
	if silence >= allowed {
		silent = of.leader
	}
	r.succession.setSilent(silent)
	if of.leader == "" || silence >= allowed || !r.layer.isConnected(of.leader) {
		tick.WakeUp(r.succession.wake)
	}
	// What a majority of trusted servers cannot decide is left to raft's own election.
	wasPatient := r.isPatient
	r.isPatient = of.leader != "" && silence < 2*allowed+r.turn(of.leader, of.term)*allowed/turnShare+r.pace.Succession()
	switch {
	case r.isPatient:
		r.setTimeouts(r.pace.Patience())
	case r.leadershipNow().Leading:
		r.setTimeouts(r.cfg.HeartbeatTimeout) // raft derives the rate of its heartbeats from it
	case wasPatient:
		r.setTimeouts(allowed)
	default: // the first timeout is lowered only once, since raft's timers start again with each such change
		r.setTimeouts(r.raft.ReloadableConfig().HeartbeatTimeout)
	}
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
	heartbeat, voting := r.cfg.raftTimeouts(silence)
	voting = max(voting, r.pace.ForVotes()) + r.pace.RoundTrips(election.FirstRequest)
	if conf.HeartbeatTimeout == heartbeat && conf.ElectionTimeout == voting {
		return
	}
	conf.HeartbeatTimeout, conf.ElectionTimeout = heartbeat, voting
	if err := r.raft.ReloadConfig(conf); err != nil {
		r.log.Error("timeouts between servers not changed", slog.String("server", r.cfg.Server), slog.Any("err", err))
	}
}

package succession

import (
	"log/slog"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/replica/election"
)

const (
	// checksPerTimeout is how often a follower looks for its leader within
	// HeartbeatTimeout.
	checksPerTimeout = 20
	// calmShare: a silence of up to this part of HeartbeatTimeout is the usual pause between two messages.
	calmShare = 5
	// turnShare: followers let raft elect one after the other, in steps of this part of the
	// silence. If two did so at once, each would vote for itself.
	turnShare = 5
	// never is a timeout that keeps raft from standing for election.
	never = 10 * 365 * 24 * time.Hour
)

// watchLeader notices when the leader has been silent for longer than the measured delays
// explain. raft's own timer knows nothing of delays and fires at a random time within two
// timeouts: while there is a leader it is only the last resort. A leader watches its own disk.
func (f *Failover) watchLeader() {
	short := f.HeartbeatTimeout / checksPerTimeout
	checked := time.Now()
	var delay time.Duration
	var last Sighting
	var stalled stall
	for {
		var interval time.Duration
		rested := false
		if f.isCalm(last) {
			interval, rested = f.rest()
		}
		if !rested {
			interval += short
			if !f.sleep(short) {
				return
			}
		}
		passed := time.Since(checked)
		checked = checked.Add(passed)
		late := passed - interval

		// A silence that ended was a delay, unless another leader ended it. A rest spans several messages, so it does not count.
		now, seen := f.SightLeader(), late
		if now.Leader != "" && now.Leader == last.Leader && now.Term == last.Term {
			seen = max(seen, now.Heard.Sub(last.Heard)-(interval-short))
		}
		delay, last = f.Pace.Adapt(election.AdaptDelay(delay, seen, passed)), now

		// What came while this process did not run is still to be read.
		f.judgeLeader(now, checked.Sub(now.Heard)-late)
		f.handover.checkStall(&stalled, interval)
	}
}

// isCalm reports whether this server has just heard its leader, or leads and waits for no write.
func (f *Failover) isCalm(of Sighting) bool {
	if of.Leader == "" {
		return f.LeadershipNow().Leading && f.Writes.Began.Load() == nil
	}
	return time.Since(of.Heard) < f.HeartbeatTimeout/calmShare && f.Links.IsConnected(of.Leader)
}

// rest waits for the next wake-up that the server has anyway. It returns how long it meant to wait, and false if it was disturbed.
func (f *Failover) rest() (planned time.Duration, undisturbed bool) {
	began := time.Now()
	planned = timing.PollPause(min(reachPoll, f.HeartbeatTimeout/calmShare))
	select {
	case <-time.After(planned):
		return planned, true
	case <-f.disturb:
	case <-f.leaders.next():
	case <-f.Stop:
	}
	return min(planned, time.Since(began)), false
}

// judgeLeader has the leader replaced if it was silent for too long.
func (f *Failover) judgeLeader(of Sighting, silence time.Duration) {
	allowed := f.Pace.Allowed()
	silent := ""
	if silence >= allowed {
		silent = of.Leader
	}
	f.leaders.setSilent(silent)
	if of.Leader == "" || silence >= allowed || !f.Links.IsConnected(of.Leader) {
		timing.WakeUp(f.wake)
	}
	// What a majority of trusted servers cannot decide is left to raft's own election.
	wasPatient := f.isPatient
	f.isPatient = of.Leader != "" && silence < 2*allowed+time.Duration(f.turn(of.Leader, of.Term))*allowed/turnShare+f.Pace.Succession()
	switch {
	case f.isPatient:
		f.setTimeouts(f.Pace.Patience())
	case f.LeadershipNow().Leading:
		f.setTimeouts(f.HeartbeatTimeout) // raft derives the rate of its heartbeats from it
	case wasPatient:
		f.setTimeouts(allowed)
	default: // the first timeout is lowered only once, since raft's timers start again with each such change
		f.UpdateTimeouts()
	}
}

// UpdateTimeouts adapts raft's timeouts to the pace, and to whether this server is a newcomer.
func (f *Failover) UpdateTimeouts() {
	silence := f.Raft.ReloadableConfig().HeartbeatTimeout
	if silence == never {
		silence = f.Pace.Patience()
	}
	f.setTimeouts(silence)
}

// turn returns this server's place among the followers of a leader. It is another one in
// the next term, so that no server wins all elections.
func (f *Failover) turn(leader string, term uint64) int {
	var followers []string
	for _, srv := range f.Raft.GetConfiguration().Configuration().Servers {
		if srv.Suffrage == raft.Voter && string(srv.ID) != leader {
			followers = append(followers, string(srv.ID))
		}
	}
	place := slices.Index(followers, f.Server)
	if place < 0 {
		return 0 // it has no vote
	}
	return (place + int(term%uint64(len(followers)))) % len(followers)
}

// RaftTimeouts returns raft's heartbeat and election timeouts for a leader that may be silent for so long.
// raft wants neither below its lease.
func (l *Local) RaftTimeouts(silence time.Duration) (heartbeat, election time.Duration) {
	if l.Standing.Newcomer.Load() {
		return never, never
	}
	heartbeat = max(silence, l.LeaderLease)
	return heartbeat, max(heartbeat, l.ElectionTimeout)
}

// setTimeouts changes raft's timeouts. A follower whose first one becomes shorter looks at
// once how long its leader has been silent.
func (f *Failover) setTimeouts(silence time.Duration) {
	f.reloading.Lock()
	defer f.reloading.Unlock()
	conf := f.Raft.ReloadableConfig()
	heartbeat, voting := f.RaftTimeouts(silence)
	voting = max(voting, f.Pace.ForVotes()) + f.Pace.RoundTrips(election.FirstRequest)
	if conf.HeartbeatTimeout == heartbeat && conf.ElectionTimeout == voting {
		return
	}
	conf.HeartbeatTimeout, conf.ElectionTimeout = heartbeat, voting
	if err := f.Raft.ReloadConfig(conf); err != nil {
		f.Log.Error("timeouts between servers not changed", slog.String("server", f.Server), slog.Any("err", err))
	}
}

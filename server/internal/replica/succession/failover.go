package succession

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/replica/election"
)

const (
	// standStep: followers that have lost their leader ask for votes one after the other, in such steps.
	standStep = 30 * time.Millisecond
	// askLimit is how long a candidate waits for the others' promises. Without a majority it asks again after
	// askPause, then after twice as long each time, up to askLimit.
	askLimit = 250 * time.Millisecond
	askPause = 10 * time.Millisecond
)

// Failover is what a follower does when its leader is lost: raft would wait for its timers.
type Failover struct {
	*Local
	leaders  *Leaders
	probes   *Probes
	handover *Handover

	began    time.Time
	wake     chan struct{} // the leader may be lost
	disturb  chan struct{} // watchLeader is needed at its short interval
	promises promises
	// isPatient: raft's own timeouts are out of reach. Only watchLeader uses it.
	isPatient bool
	// reloading is held by setTimeouts, so that no earlier call undoes what a newcomer needs.
	reloading sync.Mutex
}

// ConnectionEnded makes this server check whether its leader is lost.
func (f *Failover) ConnectionEnded() {
	timing.WakeUp(f.wake)
	timing.WakeUp(f.disturb)
}

// AwaitElected returns when this server leads, or is connected to its leader and has heard from it after the given
// time, or when ctx ends.
func (f *Failover) AwaitElected(ctx context.Context, since time.Time) {
	for {
		changed := f.leaders.next()
		now := f.SightLeader()
		heard := now.Leader != "" && now.Heard.After(since)
		follows := heard && !f.leaders.isSilent(now.Leader) && f.Links.IsConnected(now.Leader)
		if f.Raft.State() == raft.Leader || follows {
			return
		}
		timing.WakeUp(f.disturb) // its next check ends this wait
		select {
		case <-changed:
		case <-ctx.Done():
			return
		case <-f.Stop:
			return
		}
	}
}

// LostLeader reports whether this follower has lost its leader: it is silent for longer than the measured
// delays explain, or its process has ended.
func (f *Failover) LostLeader(leader string) bool {
	return leader != "" && (f.leaders.isSilent(leader) || f.Links.HasEnded(leader))
}

// LostLeaderAddress returns the address of the leader that raft names if it is lost, nil otherwise.
func (f *Failover) LostLeaderAddress() []byte {
	_, leader := f.Raft.LeaderWithID()
	state := f.Raft.State()
	if leader == "" || state == raft.Leader {
		return nil
	}
	if f.IsAbandonedCandidate(state) || f.LostLeader(string(leader)) {
		return []byte(leader)
	}
	return nil
}

// succeedLeader stands for election as soon as a majority has lost its leader.
func (f *Failover) succeedLeader() {
	var last Sighting
	pause := askPause
	for {
		select {
		case <-f.wake:
		case <-f.Stop:
			return
		}
		lost := f.SightLeader()
		if !f.Standing.Trusted() || f.Standing.Newcomer.Load() || !f.needsLeader(lost) {
			continue
		}
		if lost.Leader == "" && f.handover.yields() {
			continue
		}

		if lost.Leader != last.Leader || lost.Term != last.Term {
			last, pause = lost, askPause
		}
		// The followers ask one after the other, or each would keep its promise for itself.
		wait := time.Duration(f.turn(lost.Leader, lost.Term)) * (standStep + f.Pace.RoundTrips(election.FirstRequest))
		if f.hasSlowDisk() {
			wait += askLimit // after all others
		}
		if !f.sleep(wait) || !f.follows(lost) {
			continue
		}
		// A leader may appear while the promises are collected. TimeoutNow skips raft's pre-vote, and would depose that one.
		if f.hasMajority(lost) && f.follows(lost) {
			f.Log.Info("leader lost, standing for election", slog.String("server", f.Server), slog.String("peer", lost.Leader), slog.Uint64("term", lost.Term+1))
			f.Transport.Ask(raft.RPC{Command: &raft.TimeoutNowRequest{RPCHeader: f.Transport.Header()}})
			continue
		}
		f.sleep(pause)
		pause = min(2*pause, askLimit)
	}
}

// needsLeader reports whether this follower has lost its leader, or has had none for a while: one may have been
// elected that has not been heard of yet.
func (f *Failover) needsLeader(now Sighting) bool {
	if now.Leader == "" {
		// One that has handed leadership over must not stand against its successor.
		silence := min(time.Since(now.Heard), time.Since(f.began), f.leaders.sinceTurn())
		isVoting := f.Writes.Began.Load() != nil
		return f.Raft.State() == raft.Follower && !isVoting && silence >= f.Pace.Allowed()/2+f.Pace.RoundTrips(1)
	}
	return f.LostLeader(now.Leader)
}

// follows reports whether this server still is a follower of that leader, or of none, in the same term.
func (f *Failover) follows(leader Sighting) bool {
	now := f.SightLeader()
	return now.Leader == leader.Leader && now.Term == leader.Term && f.Raft.State() == raft.Follower
}

// hasMajority reports whether a majority of the voters has lost its leader and promises this server its votes.
// Only servers whose disks have forgotten nothing count.
func (f *Failover) hasMajority(lost Sighting) bool {
	others, voters := f.Transport.Others()
	if len(others) == voters || !f.promises.promise(f.Server, f.Pace.Candidacy()) { // it has no vote, or none left
		return false
	}
	end := f.Standing.End()
	args := &raft.RequestPreVoteRequest{RPCHeader: f.Transport.Header(), Term: lost.Term + 1, LastLogIndex: end.Index, LastLogTerm: end.Term}
	answers := make(chan bool, len(others))
	for _, o := range others {
		if o.Name == lost.Leader || !f.promises.ask(o.Name) {
			answers <- false
			continue
		}
		f.Go(func() {
			defer f.promises.answered(o.Name)
			answers <- f.Transport.Promises(raft.ServerID(o.Name), args)
		})
	}

	limit := time.After(askLimit + f.Pace.RoundTrips(election.FirstRequest))
	agreed, answered := 1, 0
	for agreed <= voters/2 {
		if answered == len(others) {
			f.promises.release(f.Server)
			return false
		}
		select {
		case yes := <-answers:
			answered++
			if yes {
				agreed++
			}
		case <-limit:
			answered = len(others)
		case <-f.Stop:
			return false
		}
	}
	return true
}

// hasSlowDisk reports whether this server's last write took so long that it would step aside as the leader.
func (f *Failover) hasSlowDisk() bool {
	return max(time.Duration(f.Writes.Last.Load()), f.Pace.Sync()) >= timing.StepAside(f.Expiry())
}

// PromiseReachable is promises.promise, except that a candidate whose client port does not answer has to wait for shunTime.
// After that it is better than no leader: it may be the only one with all entries.
func (f *Failover) PromiseReachable(candidate string) bool {
	if f.probes.CannotReach(candidate) && f.promises.shuns(f.Raft.CurrentTerm()) {
		return false
	}
	return f.promises.promise(candidate, f.Pace.Candidacy())
}

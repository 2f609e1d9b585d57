package replica

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/replica/internal/election"
)

const (
	// standStep: followers that have lost their leader ask for votes one after the other, in such steps.
	standStep = 30 * time.Millisecond
	// askLimit is how long a candidate waits for the others' promises. Without a majority it asks again after
	// askPause, then after twice as long each time, up to askLimit.
	askLimit = 250 * time.Millisecond
	askPause = 10 * time.Millisecond
	// promiseTime is how long a promised vote is kept for its candidate. An election takes less.
	promiseTime = 150 * time.Millisecond
	// redialLimit is how long a follower may take to find out whether its leader's process has ended.
	redialLimit = 100 * time.Millisecond
	redialPause = time.Millisecond
)

// succession is what a follower does when its leader is lost: raft would wait for its timers.
type succession struct {
	server string
	began  time.Time
	wake   chan struct{} // the leader may be lost

	mu       sync.Mutex
	leader   string          // another server that leads, or ""
	led      time.Time       // when another server led last, if none does
	turned   time.Time       // when raft last found or lost a leader, this server included
	changed  chan struct{}   // closed when there may be a leader again
	silent   string          // the leader that was silent for too long when it was last looked for, or ""
	asked    map[string]bool // servers that owe an answer
	promised string          // who has this server's next vote, until
	until    time.Time

	vacancies vacancies
}

func newSuccession(server string) *succession {
	return &succession{server: server, began: time.Now(), wake: make(chan struct{}, 1), changed: make(chan struct{}), asked: map[string]bool{}}
}

// setSilent records which leader is silent, "" for none, and lets those who wait for a leader look again.
func (s *succession) setSilent(leader string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.silent = leader
	s.notifyChange()
}

// sinceTurn returns the time since a leader was found or lost.
func (s *succession) sinceTurn() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Since(s.turned)
}

// isSilent reports whether a leader is silent.
func (s *succession) isSilent(leader string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.silent == leader
}

// notifyChange lets those who wait for a leader look again. The caller holds mu.
func (s *succession) notifyChange() {
	close(s.changed)
	s.changed = make(chan struct{})
}

// observe is called by raft, and notices new leaders.
func (s *succession) observe(o *raft.Observation) bool {
	if now, ok := o.Data.(raft.LeaderObservation); ok {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.turned = time.Now()
		if s.leader != "" {
			s.led = s.turned
		}
		s.leader = string(now.LeaderID)
		s.vacancies.note(s.leader != "", o.Raft.CurrentTerm())
		if s.leader == s.server {
			s.leader = ""
		}
		s.notifyChange()
	}
	return false
}

// next returns a channel that is closed when there may be a leader.
func (s *succession) next() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.changed
}

// OtherLed returns when another server led last, as far as this one has noticed: now if one does,
// zero if none has since this server was started.
func (r *Replica) OtherLed() time.Time {
	s := r.succession
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.leader != "" {
		return time.Now()
	}
	return s.led
}

// AwaitElected returns when this server leads, or is connected to its leader and has heard from it after the given
// time, or when ctx ends.
func (r *Replica) AwaitElected(ctx context.Context, since time.Time) {
	for {
		changed := r.succession.next()
		now := r.sightLeader()
		if r.raft.State() == raft.Leader || now.leader != "" && now.heard.After(since) && !r.succession.isSilent(now.leader) && r.layer.isConnected(now.leader) {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		case <-r.stop:
			return
		}
	}
}

// promise keeps this server's next vote for a candidate, unless another one has it. So no two
// candidates have a majority at once, and tie the vote. latency is how much longer than usual the candidate needs.
func (s *succession) promise(candidate string, latency time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if s.promised != candidate && now.Before(s.until) {
		return false
	}
	s.promised, s.until = candidate, now.Add(promiseTime+latency)
	return true
}

// release ends the promise to a candidate.
func (s *succession) release(candidate string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.promised == candidate {
		s.until = time.Time{}
	}
}

// ask reports whether a server may be asked, since it has answered all earlier questions.
func (s *succession) ask(server string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.asked[server] {
		return false
	}
	s.asked[server] = true
	return true
}

func (s *succession) answered(server string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.asked, server)
}

// lostLeader reports whether this follower has lost its leader: it is silent for longer than the measured
// delays explain, or its process has ended.
func (r *Replica) lostLeader(leader string) bool {
	return leader != "" && (r.succession.isSilent(leader) || r.layer.hasEnded(leader))
}

// isAbandonedCandidate reports whether this server stands for election and hears no leader. raft names a leader for a candidate that
// has stood at once and lost, and does not forget it while further elections fail; watchLeader does not look at that one.
func (r *Replica) isAbandonedCandidate(state raft.RaftState) bool {
	return state == raft.Candidate && time.Since(r.raft.LastContact()) > r.pace.Allowed()
}

// lostLeaderAddress returns the address of the leader that raft names if it is lost, nil otherwise.
func (r *Replica) lostLeaderAddress() []byte {
	_, leader := r.raft.LeaderWithID()
	state := r.raft.State()
	if leader == "" || state == raft.Leader {
		return nil
	}
	if r.isAbandonedCandidate(state) || r.lostLeader(string(leader)) {
		return []byte(leader)
	}
	return nil
}

// hasEnded reports whether a server's process has ended: it has no connection to this one any more, and its
// machine refuses new ones.
func (s *layer) hasEnded(server string) bool {
	if s.cfg.hooks.noRedial {
		return !s.isConnected(server)
	}
	for limit := time.Now().Add(redialLimit); !s.isConnected(server) && time.Now().Before(limit); {
		conn, err := s.Dial(raft.ServerAddress(server), redialLimit)
		if err == nil {
			_ = conn.Close()
			return false
		}
		if errors.Is(err, syscall.ECONNREFUSED) {
			return true
		}
		if !election.ConnectionEnded(err) || !s.pause(redialPause) { // a process that is ending closes its port last
			return false
		}
	}
	return false
}

// succeedLeader stands for election as soon as a majority has lost its leader.
func (r *Replica) succeedLeader() {
	var last sighting
	pause := askPause
	for {
		select {
		case <-r.succession.wake:
		case <-r.stop:
			return
		}
		lost := r.sightLeader()
		if !r.standing.Trusted() || !r.needsLeader(lost) || lost.leader == "" && r.yields() {
			continue
		}

		if lost.leader != last.leader || lost.term != last.term {
			last, pause = lost, askPause
		}
		wait := r.turn(lost.leader, lost.term) * (standStep + r.pace.RoundTrips(election.FirstRequest))
		if r.hasSlowDisk() {
			wait += askLimit // after all others
		}
		if !r.sleep(wait) || !r.follows(lost) {
			continue
		}
		if r.hasMajority(lost) && r.follows(lost) {
			r.log.Info("leader lost, standing for election", slog.String("server", r.cfg.Server), slog.String("peer", lost.leader), slog.Uint64("term", lost.term+1))
			r.transport.Ask(raft.RPC{Command: &raft.TimeoutNowRequest{RPCHeader: r.transport.Header()}})
			continue
		}
		r.sleep(pause)
		pause = min(2*pause, askLimit)
	}
}

// sleep waits for d, and reports false if the replica is closed meanwhile.
func (r *Replica) sleep(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-r.stop:
		return false
	}
}

// needsLeader reports whether this follower has lost its leader, or has had none for a while: one may have been
// elected that has not been heard of yet.
func (r *Replica) needsLeader(now sighting) bool {
	if now.leader == "" {
		// One that has handed leadership over must not stand against its successor.
		silence := min(time.Since(now.heard), time.Since(r.succession.began), r.succession.sinceTurn())
		isVoting := r.writes.began.Load() != nil
		return r.raft.State() == raft.Follower && !isVoting && silence >= r.pace.Allowed()/2+r.pace.RoundTrips(1)
	}
	return r.lostLeader(now.leader)
}

// follows reports whether this server still is a follower of that leader, or of none, in the same term.
func (r *Replica) follows(leader sighting) bool {
	now := r.sightLeader()
	return now.leader == leader.leader && now.term == leader.term && r.raft.State() == raft.Follower
}

// hasMajority reports whether a majority of the voters has lost its leader and promises this server its votes.
// Only servers whose disks have forgotten nothing count.
func (r *Replica) hasMajority(lost sighting) bool {
	others, voters := r.transport.Others()
	if len(others) == voters || !r.succession.promise(r.cfg.Server, r.pace.Candidacy()) { // it has no vote, or none left
		return false
	}
	end := r.standing.End()
	args := &raft.RequestPreVoteRequest{RPCHeader: r.transport.Header(), Term: lost.term + 1, LastLogIndex: end.Index, LastLogTerm: end.Term}
	answers := make(chan bool, len(others))
	for _, o := range others {
		if o.Name == lost.leader || !r.succession.ask(o.Name) {
			answers <- false
			continue
		}
		r.wg.Go(func() {
			defer r.succession.answered(o.Name)
			answers <- r.transport.Promises(raft.ServerID(o.Name), args)
		})
	}

	limit := time.After(askLimit + r.pace.RoundTrips(election.FirstRequest))
	agreed, answered := 1, 0
	for agreed <= voters/2 {
		if answered == len(others) {
			r.succession.release(r.cfg.Server)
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
		case <-r.stop:
			return false
		}
	}
	return true
}

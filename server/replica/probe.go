package replica

import (
	"context"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/replica/internal/election"
	"lock_gulmd/server/replica/internal/reach"
)

const (
	// probePeriod is the time between two rounds of probes, and urgentPeriod the same while a decision may depend on them.
	probePeriod  = 3 * time.Second
	urgentPeriod = 500 * time.Millisecond
	// probeLimit is how long a probe may take on a fast network, or down to half of it with a short expiry time.
	probeLimit = time.Second
	// probeShare keeps urgent rounds from taking more than that share of the time. If all probes are slow, this server may be
	// overloaded, and more handshakes would keep it so.
	probeShare = 20
	// askedTime is how long a node's call counts. One that finds no master calls again sooner.
	askedTime = 4 * time.Second
	// reachPoll is how often a server checks whether a round or a handover is due.
	reachPoll = 100 * time.Millisecond
)

// probes is what this server knows about the others' ports. The zero value is ready.
type probes struct {
	mu    sync.Mutex
	round round
	asked time.Time // see NodeMissesLeader
	// accused is since when standbys have failed to reach this leader, zero if none does.
	accused time.Time
}

// round is the result of probing all other servers at once. It is not changed afterwards.
type round struct {
	began time.Time
	term  uint64 // 0 if there was no leader
	paths map[string]probed
	// fastest is how long the first probe took to end.
	fastest time.Duration
}

// probed is the path to one start of a server.
type probed struct {
	reach.Path
	start uint64
	// roundTrip is the longest one for which the probe's timeout had room.
	roundTrip time.Duration
}

// at returns the path as it counts at a round trip. Failures prove nothing if the link has turned out to be too slow for the probe.
func (p probed) at(roundTrip time.Duration) probed {
	if roundTrip > p.roundTrip {
		p.Path = reach.Path{Client: max(p.Client, 0)}
	}
	return p
}

// NodeMissesLeader records that a node has turned to this server because the leader does not answer it.
func (r *Replica) NodeMissesLeader() {
	r.probes.mu.Lock()
	defer r.probes.mu.Unlock()
	r.probes.asked = time.Now()
}

// CannotReach reports whether the last probe of a server's client port has failed.
func (r *Replica) CannotReach(server string) bool { return r.reachReport().To(server).Client < 0 }

func (p *probes) read() (last round, isAsked bool, accused time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.round, time.Since(p.asked) < askedTime, p.accused
}

// reachReport returns the newest results. Those for the leader count only once it was probed in its term.
func (r *Replica) reachReport() reach.Report {
	last, isAsked, _ := r.probes.read()
	report, now := reach.Report{Asked: isAsked}, r.sightLeader()
	for name, p := range last.paths {
		if name != now.leader || last.term == now.term {
			report.Set(name, p.at(r.roundTrip(name)).Path)
		}
	}
	return report
}

// forgetEarlierStart drops the path to a server that has started again since it was probed.
func (p *probes) forgetEarlierStart(server string, start uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if known, ok := p.round.paths[server]; ok && known.start != start {
		p.round.paths = maps.Clone(p.round.paths)
		delete(p.round.paths, server)
	}
}

// probeOthers probes the other servers until the replica is closed.
func (r *Replica) probeOthers() {
	for r.sleep(reachPoll) {
		last, isAsked, accused := r.probes.read()
		leader, term := r.presentLeader()
		// Packet loss delays Raft's frequent messages long before a node notices it.
		isLate := leader != r.cfg.Server && time.Since(r.lastContact()) > r.cfg.HeartbeatTimeout/3
		toLeader := last.paths[leader].Client
		urgent := isAsked || toLeader.IsFalling() || isLate || !accused.IsZero() || term != last.term
		for name, p := range last.paths {
			urgent = urgent || p.Client.IsChanging() && r.isInTouch(name)
		}
		period := max(urgentPeriod, probeShare*last.fastest)
		if isAsked && toLeader == reach.Blocked+1 { // the next probe decides
			period = urgentPeriod
		}
		// An election, and the nodes that reconnect after it, need the CPU more.
		isQuiet := leader != "" && r.succession.sinceTurn() >= urgentPeriod
		if age := time.Since(last.began); age >= probePeriod || age >= period && urgent && isQuiet {
			r.probeRound(term, leader != r.cfg.Server)
		}
	}
}

// presentLeader returns the leader and its term if this server leads or hears one, and zero values otherwise.
func (r *Replica) presentLeader() (string, uint64) {
	if l := r.leadershipNow(); l.Leading {
		return r.cfg.Server, l.Term
	}
	if s := r.sightLeader(); s.leader != "" && time.Since(s.heard) < r.probeContact() && r.layer.isConnected(s.leader) {
		return s.leader, s.term
	}
	return "", 0
}

// probeContact is how recent a Raft message must be to show that its sender is running.
func (r *Replica) probeContact() time.Duration { return max(r.cfg.LeaderLease, r.pace.Allowed()) }

// isInTouch reports whether a failed probe of a server would be news: Raft does not miss that server, or this one, anyway.
func (r *Replica) isInTouch(server string) bool {
	leader, term := r.presentLeader()
	if leader != r.cfg.Server {
		return leader != ""
	}
	c, known := r.transport.Contact(server, term)
	// One whose Raft port is blocked too hears no leader, and calls at least once in two elections.
	return known && time.Since(c.When) < r.probeContact() || time.Since(r.transport.Canvassed(server)) < 3*r.Election()
}

// probeRound probes all other servers, and publishes the results together so that they can be compared. withRaft is for a
// standby, which has no other use for the Raft ports before an election.
func (r *Replica) probeRound(term uint64, withRaft bool) {
	next := round{began: time.Now(), term: term, paths: map[string]probed{}}
	limit := min(max(r.pace.Expiry()/6, probeLimit/2), probeLimit)

	last, _, _ := r.probes.read()
	var mu sync.Mutex
	var all sync.WaitGroup
	for _, peer := range r.cfg.others() {
		all.Go(func() {
			roundTrip := r.roundTrip(peer.Name)
			ctx, cancel := context.WithTimeout(context.Background(), limit+election.FirstRequest*roundTrip)
			defer cancel()
			p := r.probePath(ctx, peer.Name, last.paths[peer.Name].at(roundTrip), withRaft)
			p.roundTrip = roundTrip + limit/2/election.FirstRequest // the other half is for computation
			mu.Lock()
			defer mu.Unlock()
			if len(next.paths) == 0 {
				next.fastest = time.Since(next.began)
			}
			next.paths[peer.Name] = p
		})
	}
	all.Wait()
	maps.DeleteFunc(next.paths, func(name string, p probed) bool { return p.start != r.registry.sight(name).hello.Starts })

	r.probes.mu.Lock()
	defer r.probes.mu.Unlock()
	r.probes.round = next
}

// probePath probes one server until the deadline of ctx, and returns the path that follows the one before.
func (r *Replica) probePath(ctx context.Context, server string, before probed, withRaft bool) probed {
	p, wasInTouch := probed{start: r.registry.sight(server).hello.Starts}, r.isInTouch(server)
	if p.start != before.start {
		before.Client = reach.Steady // a new process is not blamed for the time in which it did not run
	}
	client := r.beginProbe(ctx, func() error { return r.cfg.ProbeClientPort(ctx, server) })
	if withRaft {
		p.NoRaft = !r.beginProbe(ctx, func() error {
			deadline, _ := ctx.Deadline()
			conn, err := r.layer.Dial(raft.ServerAddress(server), time.Until(deadline))
			if err == nil {
				_ = conn.Close()
			}
			return err
		})()
	}
	p.Client = min(before.Client, 0)
	if ok := client(); ok || wasInTouch && r.isInTouch(server) {
		p.Client = before.Client.After(ok)
	}
	return p
}

// beginProbe starts a probe. The returned function waits for it, at most until ctx ends or the replica is closed.
func (r *Replica) beginProbe(ctx context.Context, probe func() error) (succeeded func() bool) {
	var ok atomic.Bool
	ctx, done := context.WithCancel(ctx)
	r.wg.Go(func() {
		defer done()
		ok.Store(probe() == nil)
	})
	return func() bool {
		select {
		case <-ctx.Done():
		case <-r.stop:
		}
		return ok.Load()
	}
}

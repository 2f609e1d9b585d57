package succession

import (
	"context"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/replica/election"
)

const (
	// ProbePeriod is the time between two rounds of probes, and urgentPeriod the same while a decision may depend on them.
	ProbePeriod  = 3 * time.Second
	urgentPeriod = 500 * time.Millisecond
	// calmPeriod is that time while nothing is amiss, since the handshakes are much of what idle servers do. A fault that harms a
	// node makes a round urgent. Any other is unknown for that long, also to the choice of a successor.
	calmPeriod = 2 * ProbePeriod
	// probeLimit is how long a probe may take on a fast network, or down to half of it with a short expiry time.
	probeLimit = time.Second
	// probeShare keeps urgent rounds from taking more than that share of the time. If all probes are slow, this server may be
	// overloaded, and more handshakes would keep it so.
	probeShare = 20
	// AskedTime is how long a node's call counts. One that finds no master calls again sooner.
	AskedTime = 4 * time.Second
	// reportLeases is for how many leases a standby's report counts.
	reportLeases = 2
	// reachPoll is how often a server checks whether a round or a handover is due.
	reachPoll = 100 * time.Millisecond
)

// Probes is what this server knows about the others' ports.
type Probes struct {
	*Local
	leaders *Leaders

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
	// closer: see IsCloser.
	closer bool
}

// probed is the path to one start of a server.
type probed struct {
	election.Path
	start uint64
	// roundTrip is the longest one for which the probe's timeout had room.
	roundTrip time.Duration
	// took is how long the probes of both ports took to succeed or fail.
	took time.Duration
}

// at returns the path as it counts at a round trip. Failures prove nothing if the link has turned out to be too slow for the probe.
func (p probed) at(roundTrip time.Duration) probed {
	if roundTrip > p.roundTrip {
		p.Path = election.Path{Client: max(p.Client, 0)}
	}
	return p
}

// NodeMissesLeader records that a node has turned to this server because the leader does not answer it.
func (pr *Probes) NodeMissesLeader() {
	pr.mu.Lock()
	defer pr.mu.Unlock()
	pr.asked = time.Now()
}

// CannotReach reports whether the last probe of a server's client port has failed.
func (pr *Probes) CannotReach(server string) bool { return pr.ReachReport().To(server).Client < 0 }

func (pr *Probes) read() (last round, isAsked bool, accused time.Time) {
	pr.mu.Lock()
	defer pr.mu.Unlock()
	return pr.round, time.Since(pr.asked) < AskedTime, pr.accused
}

// ReachReport returns the newest results. Those for the leader count only once it was probed in its term.
func (pr *Probes) ReachReport() election.ReachReport {
	last, isAsked, _ := pr.read()
	report, now := election.ReachReport{Asked: isAsked}, pr.SightLeader()
	for name, p := range last.paths {
		if name != now.Leader || last.term == now.Term {
			report.Set(name, p.at(pr.roundTrip(name)).Path)
		}
	}
	return report
}

// ForgetEarlierStart drops the path to a server that has started again since it was probed.
func (pr *Probes) ForgetEarlierStart(server string, start uint64) {
	pr.mu.Lock()
	defer pr.mu.Unlock()
	if known, ok := pr.round.paths[server]; ok && known.start != start {
		pr.round.paths = maps.Clone(pr.round.paths)
		delete(pr.round.paths, server)
	}
}

// probeOthers probes the other servers until the replica is closed.
func (pr *Probes) probeOthers() {
	for pr.sleep(timing.PollPause(reachPoll)) {
		last, isAsked, accused := pr.read()
		leader, term := pr.presentLeader()
		// Packet loss delays Raft's frequent messages long before a node notices it.
		isLate := leader != pr.Server && time.Since(pr.LastContact()) > pr.HeartbeatTimeout/3
		toLeader := last.paths[leader].Client
		urgent := isAsked || toLeader.IsFalling() || isLate || !accused.IsZero() || term != last.term
		for name, p := range last.paths {
			urgent = urgent || (p.Client.IsChanging() && pr.isInTouch(name))
		}
		period := max(urgentPeriod, probeShare*last.fastest)
		if isAsked && toLeader == election.Blocked+1 { // the next probe decides
			period = urgentPeriod
		}
		// An election, and the nodes that reconnect after it, need the CPU more.
		isQuiet := leader != "" && pr.leaders.sinceTurn() >= urgentPeriod
		age := time.Since(last.began).Round(reachPoll) // or jitter would cost a whole poll
		isDueEarly := age >= period && urgent && isQuiet
		isCalm := age < calmPeriod && !urgent && leader != ""
		isDue := age >= ProbePeriod && !(isCalm && pr.isSteady(last))
		if isDue || isDueEarly {
			pr.probeRound(leader, term)
		}
	}
}

// isSteady reports whether no probe of the running process of any other server has failed lately.
func (pr *Probes) isSteady(r round) bool {
	for _, peer := range pr.Others() {
		if r.paths[peer.Name].Path != (election.Path{Client: election.Steady}) {
			return false
		}
	}
	return true
}

// presentLeader returns the leader and its term if this server leads or hears one, and zero values otherwise.
func (pr *Probes) presentLeader() (string, uint64) {
	if l := pr.LeadershipNow(); l.Leading {
		return pr.Server, l.Term
	}
	if s := pr.SightLeader(); s.Leader != "" && time.Since(s.Heard) < pr.probeContact() && pr.Links.IsConnected(s.Leader) {
		return s.Leader, s.Term
	}
	return "", 0
}

// probeContact is how recent a Raft message must be to show that its sender is running.
func (pr *Probes) probeContact() time.Duration { return max(pr.LeaderLease, pr.Pace.Allowed()) }

// isInTouch reports whether a failed probe of a server would be news: Raft does not miss that server, or this one, anyway.
func (pr *Probes) isInTouch(server string) bool {
	leader, term := pr.presentLeader()
	if leader != pr.Server {
		return leader != ""
	}
	c, known := pr.Transport.Contact(server, term)
	answers := known && time.Since(c.When) < pr.probeContact()
	// One whose Raft port is blocked too hears no leader, and calls at least once in two elections.
	return answers || time.Since(pr.Transport.Canvassed(server)) < 3*pr.Election()
}

// probeRound probes all other servers, and publishes the results together so that they can be compared. A standby
// also probes the Raft ports, for which it has no other use before an election.
func (pr *Probes) probeRound(leader string, term uint64) {
	withRaft := leader != pr.Server
	next := round{began: time.Now(), term: term, paths: map[string]probed{}}
	limit := min(max(pr.Pace.Expiry()/6, probeLimit/2), probeLimit)

	last, _, _ := pr.read()
	var mu sync.Mutex
	var all sync.WaitGroup
	for _, peer := range pr.Others() {
		all.Go(func() {
			roundTrip := pr.roundTrip(peer.Name)
			ctx, cancel := context.WithTimeout(context.Background(), limit+election.FirstRequest*roundTrip)
			defer cancel()
			p := pr.probePath(ctx, peer.Name, last.paths[peer.Name].at(roundTrip), withRaft)
			p.took = time.Since(next.began)
			p.roundTrip = roundTrip + limit/2/election.FirstRequest // the other half is for computation
			mu.Lock()
			defer mu.Unlock()
			if len(next.paths) == 0 {
				next.fastest = p.took
			}
			next.paths[peer.Name] = p
		})
	}
	all.Wait()
	maps.DeleteFunc(next.paths, func(name string, p probed) bool { return p.start != pr.Links.StartOf(name) })
	others, voters := pr.Transport.Others()
	next.closer = next.isCloser(leader, others, voters)

	pr.mu.Lock()
	defer pr.mu.Unlock()
	pr.round = next
}

// probePath probes one server until the deadline of ctx, and returns the path that follows the one before.
func (pr *Probes) probePath(ctx context.Context, server string, before probed, withRaft bool) probed {
	p, wasInTouch := probed{start: pr.Links.StartOf(server)}, pr.isInTouch(server)
	if p.start != before.start {
		before.Client = election.Steady // a new process is not blamed for the time in which it did not run
	}
	client := pr.beginProbe(ctx, func() error { return pr.ProbeClientPort(ctx, server) })
	if withRaft {
		p.NoRaft = !pr.beginProbe(ctx, func() error {
			deadline, _ := ctx.Deadline()
			conn, err := pr.Links.Dial(raft.ServerAddress(server), time.Until(deadline))
			if err == nil {
				_ = conn.Close()
			}
			return err
		})()
	}
	// A failure counts only if raft was in touch before and after it. Otherwise it just ends a streak of successes.
	p.Client = min(before.Client, 0)
	if ok := client(); ok || (wasInTouch && pr.isInTouch(server)) {
		p.Client = before.Client.After(ok)
	}
	return p
}

// beginProbe starts a probe. The returned function waits for it, at most until ctx ends or the replica is closed.
func (pr *Probes) beginProbe(ctx context.Context, probe func() error) (succeeded func() bool) {
	var ok atomic.Bool
	ctx, done := context.WithCancel(ctx)
	pr.Go(func() {
		defer done()
		ok.Store(probe() == nil)
	})
	return func() bool {
		select {
		case <-ctx.Done():
		case <-pr.Stop:
		}
		return ok.Load()
	}
}

func (pr *Probes) setAccused(accused bool) {
	pr.mu.Lock()
	defer pr.mu.Unlock()
	if !accused {
		pr.accused = time.Time{}
	} else if pr.accused.IsZero() {
		pr.accused = time.Now()
	}
}

// ReachView returns what this leader knows about all client ports; nothing if it does not lead.
func (pr *Probes) ReachView(l Leadership) election.ReachView {
	if !l.Leading {
		return election.ReachView{}
	}
	others, voters := pr.Transport.Others()
	last, _, accused := pr.read()
	v := election.ReachView{
		Master: pr.Server, Voters: voters, Checked: !accused.IsZero() && !last.began.Before(accused),
		Reports: map[string]election.ReachReport{pr.Server: pr.ReachReport()},
	}
	var missing []string
	for _, o := range others {
		c, known := pr.Transport.Contact(o.Name, l.Term)
		if known && c.Counts && time.Since(c.When) < reportLeases*pr.probeContact() {
			v.Reports[o.Name] = c.Reach
		} else if known && c.Counts { // it may have lost its vote since, but a failed handover ends this term and is not repeated
			missing = append(missing, o.Name)
		}
	}
	v.AddMissing(missing)
	return v
}

// CutOff returns, on the leader, the servers that cannot connect to a server although it runs.
func (pr *Probes) CutOff(server string) []string {
	if server != pr.Server && !pr.isInTouch(server) {
		return nil
	}
	return pr.ReachView(pr.LeadershipNow()).CutOff(server)
}

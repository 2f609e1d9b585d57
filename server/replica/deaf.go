package replica

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"lock_gulmd/server/replica/internal/reach"
)

const (
	// deafElections is how many elections long a leader that nodes cannot reach waits for its successor. Its link may lose packets.
	deafElections = 3
	// reportLeases is for how many leases a standby's report counts.
	reportLeases = 2
	// shunTime is the head start of the other candidates over one whose client port does not answer.
	shunTime = 2 * askLimit
)

// deafness is the state of the measures against a leader that nodes cannot reach. The zero value is ready.
type deafness struct {
	// missesNodes is nil until WatchNodes.
	missesNodes atomic.Pointer[func() bool]

	mu sync.Mutex
	// shunned is when this server first denied a candidate its promise in shunnedTerm.
	shunned     time.Time
	shunnedTerm uint64
}

// reachView returns what this leader knows about all client ports; nothing if it does not lead.
func (r *Replica) reachView(l Leadership) reach.View {
	if !l.Leading {
		return reach.View{}
	}
	others, voters := r.transport.Others()
	last, _, accused := r.probes.read()
	v := reach.View{
		Master: r.cfg.Server, Voters: voters, Checked: !accused.IsZero() && !last.began.Before(accused),
		Reports: map[string]reach.Report{r.cfg.Server: r.reachReport()},
	}
	for _, o := range others {
		if c, known := r.transport.Contact(o.Name, l.Term); known && c.Counts && time.Since(c.When) < reportLeases*r.probeContact() {
			v.Reports[o.Name] = c.Reach
		}
	}
	return v
}

// CutOff returns, on the leader, the servers that cannot connect to a server although it runs.
func (r *Replica) CutOff(server string) []string {
	if server != r.cfg.Server && !r.isInTouch(server) {
		return nil
	}
	return r.reachView(r.leadershipNow()).CutOff(server)
}

// SuspectsItself reports whether the silence of nodes may be this leader's fault, so that it is about to hand over.
// If it cannot, that ends after two expiry times.
func (r *Replica) SuspectsItself() bool {
	r.restraint.Lock()
	defer r.restraint.Unlock()
	return r.restraint.urgent.Holds(time.Now(), r.pace.Expiry())
}

// WatchNodes tells the replica how to learn that the heartbeat of a node is overdue at this leader. missesNodes must not block.
func (r *Replica) WatchNodes(missesNodes func() bool) { r.deafness.missesNodes.Store(&missesNodes) }

// watchDeafness hands leadership over when nodes cannot reach this server and can reach another. Raft does not notice that,
// since the leader opens its connections.
func (r *Replica) watchDeafness() {
	served := time.Now() // when no node was known to need another master
	for r.sleep(reachPoll) {
		l := r.leadershipNow()
		v := r.reachView(l)
		failing, better := v.Failing(r.cfg.Server), v.Successors()
		r.probes.setAccused(len(failing) > 0)
		r.restraint.Lock()
		r.restraint.other.Observe(time.Now(), l.Term, false, r.pace.Expiry())
		r.restraint.urgent.Observe(time.Now(), l.Term, len(better) > 0 || v.IsUndecided(), r.pace.Expiry())
		r.restraint.Unlock()
		if len(better) == 0 {
			served = time.Now()
			continue
		}

		why, isHarm := r.harmToNodes(time.Since(served))
		if !isHarm || !r.transfer.isIdleFor(r.cfg.ElectionTimeout) {
			continue
		}
		if successor, err := r.findSuccessor(l, why, r.allBut(l, better)); err == nil && r.mayHandOver(why) {
			r.wg.Go(func() { r.handOverDeaf(l.Term, successor.Name, failing) })
		}
	}
}

// harmToNodes tells harm from a suspicion, after nodes have turned to the standbys for some time. A node does that after any
// slow answer, but keeps doing so only if it is locked out.
func (r *Replica) harmToNodes(asking time.Duration) (why cause, isHarm bool) {
	if misses := r.deafness.missesNodes.Load(); misses != nil && (*misses)() {
		return silentNodes, true
	}
	return blockedWork, asking > 2*askedTime
}

func (p *probes) setAccused(accused bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !accused {
		p.accused = time.Time{}
	} else if p.accused.IsZero() {
		p.accused = time.Now()
	}
}

// handOverDeaf does not wait for transferPause: the commands that it protects do not arrive.
func (r *Replica) handOverDeaf(term uint64, successor string, failing []string) {
	log := r.log.With(slog.String("server", r.cfg.Server), slog.String("peer", successor))
	log.Warn("master is unreachable and hands over", slog.String("reason", "its client port does not answer "+strings.Join(failing, ", ")))
	if err := r.handOver(context.Background(), term, successor, 0, deafElections*r.cfg.ElectionTimeout); err != nil {
		log.Warn("master is unreachable, and its successor does not take over", slog.Any("err", err))
	}
}

// yields reports whether this server has just tried to hand over because nodes are silent. If it lost its lease meanwhile, it
// is the first to miss a leader, and would win again. raft's own election remains.
func (r *Replica) yields() bool {
	r.restraint.Lock()
	defer r.restraint.Unlock()
	return r.restraint.urgent.HasAttempted(time.Now().Add(-(deafElections + 1) * r.cfg.ElectionTimeout))
}

// promiseReachable is succession.promise, except that a candidate whose client port does not answer has to wait for shunTime.
// After that it is better than no leader: it may be the only one with all entries.
func (r *Replica) promiseReachable(candidate string) bool {
	if r.CannotReach(candidate) && r.deafness.shuns(r.raft.CurrentTerm()) {
		return false
	}
	return r.succession.promise(candidate, r.pace.Candidacy())
}

func (d *deafness) shuns(term uint64) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.shunnedTerm != term {
		d.shunned, d.shunnedTerm = time.Now(), term
	}
	return time.Since(d.shunned) < shunTime
}

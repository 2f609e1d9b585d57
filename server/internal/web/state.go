package web

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/prometheus/client_golang/prometheus"

	"lock_gulmd/ccs"
	"lock_gulmd/fence"
	"lock_gulmd/server/internal/metrics"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/journal"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/retained"
)

// maxLockspaces is how many lockspaces have series of their own, those with most waits. The others share
// one, called otherLockspaces.
const (
	maxLockspaces   = 50
	otherLockspaces = "other"
)

// What is read from the state.
var (
	locks           = gauge("locks", "Locks and byte ranges that are held or retained.")
	locksLimitUsed  = gauge("locks_limit_used", "What counts towards max_locks: locks, byte ranges and every waiting request.")
	locksLimit      = gauge("locks_limit", "max_locks of cluster.ccs.")
	resources       = gauge("resources", "Resources in all lockspaces, those with only a kept value included.")
	resourcesLimit  = gauge("resources_limit", "max_resources of cluster.ccs.")
	lockspaces      = gauge("lockspaces", "Lockspaces, those with only kept values included.")
	lockspacesLimit = gauge("lockspaces_limit", "max_lockspaces of cluster.ccs.")
	holds           = gauge("minimum_holds", "Minimum holds that the lock servers keep. Their limit is max_sessions.")
	sessions        = gauge("sessions", "Logged-in processes.")
	sessionsLimit   = gauge("sessions_limit", "max_sessions of cluster.ccs.")
	nodeState       = gauge("node_state", "1 for the state that a node is in, 0 for the others.", "node", "state")
	nodeLocks       = gauge("node_locks", "Locks that a node holds, retained ones included.", "node")
	nodeProbes      = gauge("node_probes_failing", "Probes that a node reports as failing. Master only.", "node")
	fencePending    = gauge("fence_pending_since_timestamp_seconds", "When a node failed whose fence is pending. Absent for others.", "node")
	methodReady     = gauge("fence_method_ready",
		"1 if all devices of a fence method answered the last device test, and none said off. Only of nodes that are logged in.", "node", "method")
	fencingPaused = gauge("fencing_paused_since_timestamp_seconds", "When automatic fencing was paused. Absent while it is not.", "by")
	journals      = gauge("journals", "Journals by state.", "lockspace", "state")
	journalDirty  = gauge("journal_dirty_since_timestamp_seconds",
		"Since when the oldest journal waits for its replay, that of an unfenced node not counted. Absent if none does.", "lockspace")
	lockWaits   = gauge("lock_waits", "Requests and jobs that wait, by what blocks the head of the queue.", "lockspace", "blocked_by")
	lockOldest  = gauge("lock_wait_oldest_timestamp_seconds", "When the oldest of these requests was made.", "lockspace", "blocked_by")
	stateGauges = []*prometheus.Desc{
		locks, locksLimit, locksLimitUsed, sessions, sessionsLimit, nodeState, nodeLocks, nodeProbes, fencePending, methodReady, fencingPaused, journals,
		journalDirty, lockWaits, lockOldest, jobsRunning, jobOldest, jobSuccess, jobKilled, resources, resourcesLimit, lockspaces, lockspacesLimit, holds,
	}
)

// reader reads a copy of the state.
type reader struct {
	state   *state.State
	cluster *ccs.Config
	metrics *metrics.Metrics
	out     []prometheus.Metric
	// nodes has the state of each node that readNodes has found.
	nodes map[string]member.State
}

func (r *reader) add(d *prometheus.Desc, v float64, labels ...string) {
	r.out = append(r.out, value(d, v, labels...))
}

// readAll reads what all servers have alike.
func (r *reader) readAll() {
	r.readTotals()
	r.readNodes()
	r.readFences()
	r.readJournals()
	r.readWaits()
	r.readKills()
}

func (r *reader) readTotals() {
	n, limits := r.state.Locks().Counts(), r.state.Limits()
	granted, _ := r.state.Locks().Shown()
	r.add(locks, float64(granted+n.Ranges.Ranges))
	r.add(locksLimitUsed, float64(n.Locks+n.Ranges.Ranges+n.Ranges.Waiting))
	r.add(locksLimit, float64(limits.Locks))
	r.add(resources, float64(n.Resources))
	r.add(resourcesLimit, float64(limits.Resources))
	r.add(lockspaces, float64(n.Lockspaces))
	r.add(lockspacesLimit, float64(limits.Lockspaces))
	held, _ := r.state.Holds()
	r.add(holds, float64(held))
	r.add(sessions, float64(len(r.state.Members().Sessions())))
	r.add(sessionsLimit, float64(limits.Sessions))
	if b := r.state.Breaker(); b.Paused {
		by := "breaker"
		if b.Operator != "" {
			by = "operator"
		}
		r.add(fencingPaused, seconds(b.Since), by)
	}
}

// readNodes reads all nodes, also those of the configuration that have never logged in.
func (r *reader) readNodes() {
	states := map[string]member.State{}
	r.nodes = states
	for _, n := range r.cluster.Nodes {
		states[n.Name] = member.LoggedOut
	}
	for _, n := range r.state.Members().Nodes() {
		states[n.Name] = n.State
	}
	for name, now := range states {
		for s := member.LoggedOut; s <= member.Fenced; s++ {
			r.add(nodeState, flag(s == now), name, strings.ReplaceAll(s.String(), " ", "_"))
		}
		// A counter that begins with 1 has not grown, for Prometheus.
		r.metrics.FenceLies.WithLabelValues(name)
		r.metrics.HeartbeatsLate.WithLabelValues(name)
	}

	held := map[string]int{}
	r.state.Locks().WalkHeld(func(session lock.Session, entry uint32, n int) {
		if entry != 0 {
			held[r.state.Retained().Get(entry).Node] += n
			return
		}
		x, _ := r.state.Members().Session(uint64(session))
		held[x.Node] += n
	})
	for name := range states {
		r.add(nodeLocks, float64(held[name]), name)
	}
}

func (r *reader) readProbes(failing map[uint64]int) {
	byNode := map[string]int{}
	for _, x := range r.state.Members().Sessions() {
		if !x.Expired && !x.Flags.Has(member.Server) {
			byNode[x.Node] += failing[x.Number]
		}
	}
	for name, n := range byNode {
		r.add(nodeProbes, float64(n), name)
	}
}

func (r *reader) readFences() {
	for _, n := range r.state.Members().Nodes() {
		switch {
		case n.State == member.Expired && !r.state.Unfenced(n.Name):
			r.add(fencePending, seconds(n.Fence.Wanted), n.Name)
		case n.State == member.LoggedIn:
			r.readMethods(&n)
		}
	}
}

// readMethods reads what the devices of a node said last. A method that is not known to fail, and was not tested in full, is left out.
func (r *reader) readMethods(n *member.Node) {
	plan, _ := r.cluster.RehearsalPlan(n.Name)
	for _, m := range plan.Methods {
		tested, ready := true, true
		for _, s := range m.Steps {
			o := s.Outlet()
			i := slices.IndexFunc(n.Ledger.Outlets, func(known member.Outlet) bool { return known.Device == o.Device && known.Print == o.Print })
			if i < 0 {
				tested = false
				break
			}
			known := &n.Ledger.Outlets[i]
			ready = ready && !known.Wrong && known.Power != string(fence.PowerNone)
			tested = tested && known.Power != string(fence.PowerUntested)
		}
		if tested || !ready {
			r.add(methodReady, flag(ready), n.Name, m.Name)
		}
	}
}

// journalStates are the states of journals.
var journalStates = [...]string{"free", "mounted", "dirty", "recovering"}

func (r *reader) readJournals() {
	for i := range r.state.Journals().Spaces() {
		p := &r.state.Journals().Spaces()[i]
		name := r.nameOf(p.Lockspace)
		dirty := r.state.Journals().Dirty(p)
		var counts [len(journalStates)]int
		oldest := int64(0)
		for jid := range p.Journals {
			j, d := &p.Journals[jid], &dirty[jid]
			counts[journalState(p, j, d)]++
			if !d.Is() || d.Blocked {
				continue
			}
			began := j.Since
			if n, _ := r.state.Members().Node(d.Left.Node); n.Fence.Incarnation == d.Left.Incarnation {
				began = max(began, n.Fence.Settled)
			}
			if oldest == 0 || began < oldest {
				oldest = began
			}
		}
		for s, n := range counts {
			r.add(journals, float64(n), name, journalStates[s])
		}
		if oldest != 0 {
			r.add(journalDirty, seconds(oldest), name)
		}
	}
}

// journalState returns the place of a journal's state in journalStates.
func journalState(p *journal.Space, j *journal.Journal, d *journal.Dirty) int {
	if _, mounted := p.Mount(j.Mounter); mounted {
		return 1
	}
	if !d.Is() {
		return 0
	}
	if _, replayed := p.Mount(j.Replayer); replayed {
		return 3
	}
	return 2
}

func (r *reader) nameOf(lockspace uint32) string {
	return labelOf(r.state.Locks().Space(lockspace).Name)
}

// labelOf returns a lockspace's name as text. Two names never become one: a series that is there twice would
// make the answer invalid.
func labelOf(name string) string {
	if !utf8.ValidString(name) {
		return strconv.Quote(name)
	}
	return name
}

// queue is what one series counts: waiting requests or running jobs.
type queue struct {
	count  int
	oldest int64
}

// readWaits reads the queues, by lockspace and by what is in the way.
func (r *reader) readWaits() {
	type key struct {
		lockspace uint32
		cause     string
	}
	queues := map[key]queue{}
	total := map[uint32]int{}
	r.state.Locks().WalkQueued(func(q lock.QueuedRequests) {
		at := key{q.Lockspace, r.causeOf(q.Entry)}
		if q.Standby && q.Entry == 0 {
			at.cause = "leader"
		}
		queues[at] = queues[at].with(queue{q.Count, q.Oldest})
		total[q.Lockspace] += q.Count
	})

	busiest := slices.SortedFunc(maps.Keys(total), func(a, b uint32) int { return cmp.Or(cmp.Compare(total[b], total[a]), cmp.Compare(a, b)) })
	named := map[[2]string]queue{}
	for k, q := range queues {
		name := otherLockspaces
		if slices.Index(busiest, k.lockspace) < maxLockspaces {
			name = r.nameOf(k.lockspace)
		}
		named[[2]string{name, k.cause}] = named[[2]string{name, k.cause}].with(q)
	}
	for k, q := range named {
		r.add(lockWaits, float64(q.count), k[0], k[1])
		r.add(lockOldest, seconds(q.oldest), k[0], k[1])
	}
}

// with adds another queue.
func (q queue) with(o queue) queue {
	if q.count > 0 {
		o.oldest = min(o.oldest, q.oldest)
	}
	o.count += q.count
	return o
}

// causeOf says what a request waits for that is blocked by a retained entry, or by none.
func (r *reader) causeOf(entry uint32) string {
	e := r.state.Retained().Get(entry)
	switch {
	case e == nil, e.Until == retained.Adoption, e.Until == retained.Hold:
		return "holder"
	case e.Until&retained.Fence != 0 && e.Policy == retained.PolicyLease:
		return "lease"
	case e.Until&retained.Fence != 0:
		return "fence"
	case e.Until&(retained.Operator|retained.Boot) != 0:
		return "operator"
	}
	return "journal"
}

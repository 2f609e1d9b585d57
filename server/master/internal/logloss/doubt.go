package logloss

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/codec"
	"lock_gulmd/server/master/internal/expiry"
	"lock_gulmd/server/master/internal/tenure"
	"lock_gulmd/server/member"
	"lock_gulmd/server/reason"
	"lock_gulmd/server/replica"
	"lock_gulmd/server/state"
)

// Logs says what the lock servers have shown of their logs.
type Logs interface {
	ShownLog(server string) (replica.LogEnd, bool)
	HasMajority(former []string) bool
}

// attendance says whether nodes have come back after a start of the whole cluster.
type attendance interface {
	NodesBack(*state.State) bool
}

// Doubt is what a term knows about the nodes while a doubt is open.
type Doubt struct {
	*tenure.Tenure
	arrivals attendance
	logs     Logs

	// lossSeen wakes InvalidateAfterLosses.
	lossSeen chan struct{}
	// lossNoted is set before that, and lossHandled is closed when the value blocks are invalidated.
	lossNoted   atomic.Bool
	lossHandled chan struct{}
	// staleValues logs that value blocks cannot be invalidated.
	staleValues sync.Once

	// waitsSince is the end of the takeover, from which the waits of a doubt count. It is never before Began.
	waitsSince time.Time
	over       chan struct{} // closed when no doubt is open
	// suspected are the nodes that were refused only because their holders stayed unknown. Only ResolveDoubt uses it.
	suspected []string
	// attached is when refuseRenewals first found each node. Only it uses this.
	attached map[string]time.Time
	// logouts counts those that are not committed yet. It rises before their holders are cleared, so read it after these.
	logouts atomic.Int64

	mu sync.Mutex
	// cleared are the holders that have nothing which this log lacks, and accounted the nodes that had only such
	// holders at some moment.
	cleared   map[holder]bool
	accounted map[string]bool
	// programs are those that the node daemons have listed last, by the session of the daemon. Their logins
	// may be lost, so names has what the daemons call them.
	programs map[uint64][]uint64
	names    map[holder]string
	// leftUnknown says, by the session of a node daemon, whether it cannot vouch for what has no process; see Vouch.
	leftUnknown map[uint64]bool
	// refused are the nodes that hold something unknown. They are expired when they have learned that
	// their locks are lost.
	refused map[string]refusal
	// answering are the lock servers that answer, as of the last look, and daemons those with a node
	// daemon on their machine, whose login may be lost.
	answering, daemons map[string]bool
	// majority is when a majority of the servers first took part, as of the last look.
	majority time.Time
	// leasesFrom is the running time after which no lost lease was renewed, as of the last look, and renewed the newest
	// message that may have renewed one; see outwaitLeases.
	leasesFrom time.Duration
	renewed    time.Time
}

// maxToldExpiry bounds what a node can say about its expiry time.
const maxToldExpiry = time.Hour

// refusal says since when a node is not acknowledged any more, and why.
type refusal struct {
	at  time.Time
	why string
	// expiry is for how long the node trusts its locks without an acknowledgement, if that is known.
	expiry time.Duration
}

// isOver reports whether the node knows that its locks are lost. longest is the longest expiry that the servers
// know.
func (r *refusal) isOver(longest time.Duration) bool {
	return time.Since(r.at) > max(longest, r.expiry)
}

// New returns the Doubt of a term. It has work only if the state has an open doubt, or a session reveals a loss.
func New(t *tenure.Tenure, a attendance, l Logs) *Doubt {
	return &Doubt{
		Tenure: t, arrivals: a, logs: l, lossSeen: make(chan struct{}, 1), lossHandled: make(chan struct{}),
		waitsSince: time.Now(), over: make(chan struct{}), cleared: map[holder]bool{}, accounted: map[string]bool{}, refused: map[string]refusal{},
		programs: map[uint64][]uint64{}, names: map[holder]string{}, leftUnknown: map[uint64]bool{}, attached: map[string]time.Time{},
	}
}

// Begin lets the waits of a doubt count from now, the end of the takeover.
func (t *Doubt) Begin() { t.waitsSince = time.Now() }

// Ended returns a channel that is closed when no doubt is open.
func (t *Doubt) Ended() <-chan struct{} { return t.over }

// SeenUpTo returns up to which log index a session has seen this log, if the master of a term told it of everything up
// to index. known is false if it has seen entries that are lost.
func (t *Doubt) SeenUpTo(s *state.State, term, index uint64) (seen uint64, known bool) {
	seen, known = s.Doubt().SeenUpTo(term, index)
	if known && term > 0 && term < t.Number && index > t.Before {
		seen, known = t.Before, false
	}
	if !known {
		t.noteLoss(s, term)
	}
	return seen, known
}

// ResolveDoubt ends the open doubt, if there is one, as soon as nothing that is lost can matter.
func (t *Doubt) ResolveDoubt(ctx context.Context) error {
	var d state.Doubt
	t.View(func(s *state.State) { d = *s.Doubt() })
	if !d.Open() {
		close(t.over)
		return nil
	}

	if log := t.Log.With("index", d.BeforeIndex, "servers", d.Absent); t.Cluster().LeasesOnly() {
		log.Error("committed entries may be lost: nothing is granted until every machine has reported, or the cluster's lease has passed")
	} else {
		log.Error("committed entries may be lost: nothing is granted until every node has attached, rebooted, or is fenced")
	}
	for timing.Sleep(ctx, t.LookPeriod()) {
		t.noteServers()
		if err := t.spareServers(ctx); err != nil {
			return err
		}
		if err := t.repeatLogouts(ctx); err != nil {
			return err
		}
		if err := t.outwaitLeases(ctx); err != nil {
			return err
		}
		why := t.nothingLost(&d)
		if why == "" {
			if err := t.expireForgotten(ctx); err != nil {
				return err
			}
			continue
		}

		result, err := t.closeDoubt(ctx, &d, why)
		if err != nil {
			return err
		}
		if result.Reason != reason.None {
			return fmt.Errorf("end of the doubt is refused: %v", result.Reason)
		}
		t.Log.Warn("locks are granted again", "reason", why, "dur", time.Since(t.waitsSince))
		t.spareSuspected()
		close(t.over)
		return nil
	}
	return nil
}

// spareSuspected acknowledges heartbeats again if the missing servers have ended the doubt before the expiry.
func (t *Doubt) spareSuspected() {
	for _, node := range t.suspected {
		t.mu.Lock()
		delete(t.refused, node)
		t.mu.Unlock()
		if n, _ := t.Node(node); n.State == member.LoggedIn {
			t.Beats.ResumeAcks(t.Sessions(node))
		}
	}
}

// nothingLost returns why a doubt can end, "" if it cannot yet. Unless all Logs are known it lasts for
// one expiry at least: a node that hears of an earlier master only has given up its locks by then.
func (t *Doubt) nothingLost(d *state.Doubt) string {
	if t.allLogsShown(d) {
		return "the missing lock servers have no later entries"
	}
	if time.Since(t.waitsSince) <= t.LongestExpiry() {
		return ""
	}
	if t.Cluster().LeasesOnly() {
		return t.leasesOver()
	}
	waits := false
	t.View(func(s *state.State) { waits = t.IsIncomplete(s) || len(t.unaccounted(s)) > 0 })
	if waits || t.logouts.Load() > 0 {
		return ""
	}
	return "every node is accounted for"
}

// allLogsShown reports whether this server opened the doubt, and every server that was absent has
// shown since, before it took anything, that its log had no entry that is not in this one.
func (t *Doubt) allLogsShown(d *state.Doubt) bool {
	for _, server := range d.Absent {
		end, shown := t.logs.ShownLog(server)
		if !shown || !end.Ours || end.Index >= d.Index {
			return false
		}
	}
	return d.Opened == t.Number && len(d.Absent) > 0
}

// noteServers records which lock servers answer. The replicated log must not be asked while the state
// is being looked at.
func (t *Doubt) noteServers() {
	answering, daemons := map[string]bool{}, map[string]bool{}
	for _, p := range t.Servers().Peers {
		answering[p.Name] = p.Self || p.LastContact >= 0 && p.LastContact < tenure.ContactLimit
		daemons[p.Name] = p.Node
	}
	var former []string
	t.View(func(s *state.State) { former = slices.Clone(s.Doubt().FormerServers) })
	if t.logs.HasMajority(former) {
		t.noteMajority()
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.answering, t.daemons = answering, daemons
}

// expireForgotten expires nodes that hold something unknown, and one node that is not logged in and
// has not come since the cluster started: its login may be lost. It refuses nodes with holders that have stayed unknown
// for too long. The breaker limits how many of the latter two are fenced at a time.
func (t *Doubt) expireForgotten(ctx context.Context) error {
	if t.Cluster().LeasesOnly() {
		return nil
	}
	due, unknown := map[string]string{}, map[string]string{} // with the reason
	t.View(func(s *state.State) {
		if s.Breaker().Paused || t.IsIncomplete(s) {
			return
		}
		longest := tenure.LongestExpiry(t.Cluster(), s)
		unfenced := 1 // the next one
		for _, n := range s.Members().Nodes() {
			if _, refused := t.refusalOf(n.Name); n.State == member.Expired || refused && n.State == member.LoggedIn {
				unfenced++
			}
		}
		waited := t.returnBy(s) == 0 && time.Since(t.waitsSince) > longest
		mayFence := waited && !expiry.BreakerTrips(t.Cluster(), len(s.Vanished())+1, unfenced, len(t.fencedNodes()))
		for _, node := range t.unaccounted(s) {
			n, _ := s.Members().Node(node)
			r, refused := t.refusalOf(node)
			switch {
			case n.State == member.Expired || n.Ledger.Held: // not yet
			case refused:
				if r.isOver(longest) {
					due[node] = r.why
				}
			case mayFence && (n.State != member.LoggedIn || t.lacksDaemon(s, node)):
				due[node] = "it has not come since entries were lost, and its login may be among them"
				mayFence = false
			case mayFence && t.patienceLeft(s) == 0:
				unknown[node] = "it has not shown what it holds since entries were lost"
				mayFence = false
			}
		}
	})

	for node, why := range unknown {
		t.refuse(node, why, 0)
		t.suspected = append(t.suspected, node)
		t.Log.Error("locks of a node are still unknown, it is expired soon", "node", node, "reason", why)
	}
	for node, why := range due {
		if _, err := t.expireUnheard(ctx, node, why); err != nil {
			return err
		}
	}
	return nil
}

// patienceLeft returns how long the holders of a living node may still be unknown: they may continue or end by
// themselves, or an operator ends them. They get the time that machines get to boot.
func (t *Doubt) patienceLeft(s *state.State) time.Duration {
	return max(max(t.Cluster().Lock.FenceStartDelay, tenure.LongestExpiry(t.Cluster(), s))-time.Since(t.waitsSince), 0)
}

// lacksDaemon reports whether a node daemon runs on the machine of a lock server, and the state does not
// have its login.
func (t *Doubt) lacksDaemon(s *state.State, server string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.daemons[server] && s.Members().FirstSession(server, func(x *member.Session) bool {
		return !x.Flags.Has(member.Server)
	}) == nil
}

// refusalOf returns why a node is refused, false if it is not.
func (t *Doubt) refusalOf(node string) (refusal, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r, refused := t.refused[node]
	return r, refused
}

// expireUnheard expires a node: its present incarnation, or one whose login may be lost. It is no
// error if the state refuses, as it does while fencing is paused or if the node is expired already.
func (t *Doubt) expireUnheard(ctx context.Context, node, why string) (reason.Reason, error) {
	id := member.NodeID{Node: node}
	if n, _ := t.Node(node); n.State == member.LoggedIn {
		id.Incarnation = n.Incarnation
	}
	result, err := t.Do(ctx, state.Expire{Term: t.Number, NodeID: id, Seen: ^uint64(0), Reason: why, Unknown: t.feedsIdle(id), Heard: t.Clock()})
	if err == nil && result.Reason == reason.None {
		t.Counters.Expired.Add(1)
		t.Log.Warn("node expired", "node", node, "reason", why)
	}
	return result.Reason, err
}

// RefuseHolder stops acknowledging a node that holds something which the servers have lost. It returns ErrNodeExpired
// once the node knows that its locks are lost and is expired, and ErrUnavailable until then. expiry is what the node was told.
func (t *Doubt) RefuseHolder(ctx context.Context, node, why string, expiry time.Duration) error {
	r, first := t.refuse(node, why, expiry)
	if first {
		t.Log.Error("node holds something that the servers have lost, it is expired soon", "node", node, "reason", why)
	}
	if r.isOver(t.LongestExpiry()) {
		refused, err := t.expireUnheard(ctx, node, why)
		if err != nil {
			return err
		}
		if refused != reason.Paused {
			return gulmerr.New(gulmerr.ErrNodeExpired, "node %s is expired, since %s: stop all I/O", node, why)
		}
	}
	return gulmerr.New(gulmerr.ErrUnavailable, "node %s is expired soon, since %s", node, why)
}

// refuse stops acknowledging the heartbeats of a node.
func (t *Doubt) refuse(node, why string, expiry time.Duration) (r refusal, first bool) {
	t.mu.Lock()
	r, known := t.refused[node]
	if !known {
		r = refusal{at: time.Now(), why: why}
	}
	r.expiry = max(r.expiry, min(expiry, maxToldExpiry))
	t.refused[node] = r
	t.mu.Unlock()

	if !known {
		t.Beats.ForceStopAcks(t.Sessions(node))
	}
	return r, !known
}

// NoteLogin keeps a new session of a refused node from being acknowledged.
func (t *Doubt) NoteLogin(node string, session uint64) {
	_, refused := t.refusalOf(node)
	t.View(func(s *state.State) { refused = refused && t.WaitsFor(s, node) })
	if refused {
		t.Beats.ForceStopAcks([]uint64{session})
	}
}

// WaitsFor reports whether an open doubt waits for a node.
func (t *Doubt) WaitsFor(s *state.State, node string) bool {
	return s.Doubt().Open() && slices.Contains(t.unaccounted(s), node)
}

// Describe says for operators what the open doubt waits for, and until when.
func (t *Doubt) Describe(s *state.State) string {
	if t.IsIncomplete(s) {
		return t.waitingForMajority(s)
	}
	text := "committed entries may be lost, so nothing is granted yet"
	if absent := s.Doubt().Absent; len(absent) > 0 {
		text += fmt.Sprintf("; without an answer: lock server %s", strings.Join(absent, ", "))
	}

	if leases := t.waitingForLeases(s); leases != "" {
		return text + leases
	}
	nodes := t.unaccounted(s)
	if len(nodes) == 0 {
		left := tenure.LongestExpiry(t.Cluster(), s) - time.Since(t.waitsSince)
		return text + fmt.Sprintf("; all nodes are accounted for, it ends in %v", max(left, 0).Round(time.Second))
	}
	text += fmt.Sprintf("; waits until node %s has attached or rebooted, or is fenced", strings.Join(nodes, ", "))
	if left := t.TimeLeft(s, t.returnBy(s)); left > 0 {
		text += fmt.Sprintf(" (begins in %v)", left.Round(time.Second))
	}
	return text + t.waitingForHolders(s, nodes) + remedies(s, nodes)
}

// maxNamedHolders keeps the sentence readable.
const maxNamedHolders = 8

// waitingForHolders names the holders for which the daemons of these nodes cannot vouch.
func (t *Doubt) waitingForHolders(s *state.State, nodes []string) string {
	var names []string
	for _, node := range nodes {
		names = append(names, t.unknownHolders(s, node)...)
	}
	if more := len(names) - maxNamedHolders; more > 0 {
		names = append(names[:maxNamedHolders], fmt.Sprintf("%d more", more))
	}
	if len(names) == 0 {
		return ""
	}
	return fmt.Sprintf("; the locks of %s are unknown: end such an application, or continue it if it is stopped, otherwise its node is fenced in %v",
		strings.Join(names, ", "), t.patienceLeft(s).Round(time.Second))
}

// remedies says what an operator can do who knows that nodes will not come: the fence of one that
// seems logged in can begin at once, and of others an acknowledgement is enough.
func remedies(s *state.State, nodes []string) (text string) {
	var loggedIn, others []string
	for _, name := range nodes {
		if n, _ := s.Members().Node(name); n.State == member.LoggedIn {
			loggedIn = append(loggedIn, name)
		} else {
			others = append(others, name)
		}
	}
	if len(loggedIn) > 0 {
		text += fmt.Sprintf("; to fence %s at once: gulm_tool expire NAME --reason TEXT", strings.Join(loggedIn, ", "))
	}
	if len(others) > 0 {
		text += fmt.Sprintf("; if %s is off: gulm_tool ack NAME", strings.Join(others, ", "))
	}
	return text
}

// returnBy is state.State.ReturnBy for the nodes that an open doubt waits for. It is 0 if all of them were known to have
// failed, and hold up living sessions. A fenced node has to be fenced again, since a later login may be lost. While the
// doubt waits for others, that would only interrupt its boot.
func (t *Doubt) returnBy(s *state.State) int64 {
	mayBeBooting := func(node string) bool {
		n, _ := s.Members().Node(node)
		return n.State != member.Expired && (n.State != member.Fenced || n.Fence.State == member.FenceLeaseEnded)
	}
	if s.ReturnBy() == 0 || t.arrivals.NodesBack(s) && !slices.ContainsFunc(t.unaccounted(s), mayBeBooting) {
		return 0
	}
	return s.ReturnBy()
}

// feedsIdle reports whether a node's watchdog resets it only while its node daemon holds something, or may do so.
// It is false below the level at which an expiry can record that.
func (t *Doubt) feedsIdle(l member.NodeID) (feeds bool) {
	t.View(func(s *state.State) {
		g := s.Members().Guard(l)
		feeds = g.FeedsIdle || g.AsksIdle && s.Level() >= codec.Level(state.Expire{Unknown: true})
	})
	return feeds
}

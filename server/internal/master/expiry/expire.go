package expiry

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/master/heartbeat"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
)

// expected says which machines are on their way back, and must not be expired.
type expected interface {
	// Awaited returns the nodes that have time to come back after a start of the whole cluster.
	Awaited(*state.State) map[string]bool
	// HasRebooted reports whether the machine of an incarnation has booted since.
	HasRebooted(member.NodeID) bool
	// IsBack reports whether another boot wants to take the place of an incarnation.
	IsBack(member.NodeID) bool
}

// Streams reaches the sessions. No method blocks.
type Streams interface {
	// Acknowledge acknowledges a heartbeat.
	Acknowledge(session, number uint64)
	// AskForBeat asks a session for a heartbeat.
	AskForBeat(session uint64)
}

// Expiry decides which nodes are alive: it acknowledges heartbeats, expires late nodes and ends their leases.
type Expiry struct {
	*tenure.Tenure
	arrivals       expected
	sessionReports *sessionReports
	streams        Streams
	// suspectsItself reports, for a bounded time, that nodes may be silent because they cannot reach this server.
	suspectsItself func() bool

	// expiring is held by Force, and from a look until all that it has decided has a result. So one expiry does not resume the
	// acknowledgements that another has stopped.
	expiring *semaphore.Weighted

	// breaker and verdicts, which are about cut networks by lockspace, are used by the loop ExpireLate only.
	breaker  breaker
	verdicts map[string]verdict

	// missing, loggedIn and unreachable are what the last look has found, for operators. They are zero before the first.
	missing     atomic.Pointer[[]string]
	loggedIn    atomic.Int64
	unreachable atomic.Pointer[networkWaits]
	// beating has the sessions of nodes as of the last look, nil before the first.
	beating atomic.Pointer[[]uint64]
	// serverBoots has the boot ID with which each lock server is logged in, as of the last look. It is set before Beats has their sessions.
	serverBoots atomic.Pointer[map[string]string]
}

// New returns the Expiry of a term. suspectsItself reports, for a bounded time, that nodes may be silent because
// they cannot reach this server.
func New(t *tenure.Tenure, arrivals expected, streams Streams, suspectsItself func() bool) *Expiry {
	return &Expiry{
		Tenure: t, arrivals: arrivals, sessionReports: newSessionReports(), streams: streams, suspectsItself: suspectsItself,
		expiring: semaphore.NewWeighted(1),
	}
}

// WatchStalls notices when this server itself stood still. It waits for the clock only,
// so a majority that takes long to answer is not mistaken for a stall.
func (e *Expiry) WatchStalls(ctx context.Context) error {
	for timing.Sleep(ctx, e.LookPeriod()) {
		if stall := e.Beats.RecordPulse(); stall > 0 {
			e.Metrics.MasterLate.Inc()
			e.Log.Warn("master stalled, expiry timers restarted", "dur", stall)
		}
	}
	return nil
}

// ExpireLate looks for late nodes and expires them, until ctx ends.
func (e *Expiry) ExpireLate(ctx context.Context) error {
	e.look() // the grace period of all sessions begins now, not with the first period
	for timing.Sleep(ctx, e.LookPeriod()) {
		if err := e.expireSuspects(ctx); err != nil {
			return err
		}
	}
	return nil
}

// suspect is a node with a session that was silent for too long.
type suspect struct {
	node    member.Node
	session member.Session
	silent  time.Duration
	limit   time.Duration // of silence that the node was allowed
	seen    uint64        // log index of the last command in which session took part
	all     []uint64      // sessions of the node
	// unreachable says why a node that is not silent has to be expired, empty for others.
	unreachable string
	// whole: no session alone fails the node, but all of them were silent. session is the one that was heard last, and seen is that of the node.
	whole bool
	// revocable is as in state.Expire. Never set without whole.
	revocable bool
}

// look is what the master sees when it looks for late nodes.
type look struct {
	census
	// sessions are sorted by node. servers are those of them that belong to lock servers.
	sessions []heartbeat.Watched
	servers  []member.Session
	// serverBoots is as in Expiry.
	serverBoots map[string]string
	// awaited are nodes that have time to come back after a start of the whole cluster.
	awaited map[string]bool
	// left are the nodes that hold more than leases without a process.
	left map[string]bool
	// spaces are the lockspaces with several members.
	spaces   []viewSpace
	suspects []suspect // late nodes, each once, by name
	ended    []suspect // late sessions that end alone
}

// of returns the sessions of a node.
func (l *look) of(node string) []heartbeat.Watched {
	first, _ := slices.BinarySearchFunc(l.sessions, node, func(w heartbeat.Watched, node string) int { return strings.Compare(w.Node, node) })
	end := first
	for end < len(l.sessions) && l.sessions[end].Node == node {
		end++
	}
	return l.sessions[first:end]
}

// expireSuspects looks once, and expires what is late if a majority confirms that this
// server is the master.
func (e *Expiry) expireSuspects(ctx context.Context) error {
	l := e.look() // also during Force, since the acknowledgements of other nodes depend on it
	if e.suspectsItself() || !e.expiring.TryAcquire(1) {
		return nil
	}
	defer e.expiring.Release(1)
	if err := e.endSessions(ctx, l.ended); err != nil {
		return err
	}
	if err := e.forgetVanished(ctx, l.over); err != nil {
		return err
	}

	may, err := e.mayExpire(ctx, l)
	if !may {
		l.suspects = e.withoutFence(l.suspects)
	}
	l.suspects = e.withoutRebooted(l.suspects)
	if err != nil || len(l.suspects) == 0 {
		return err
	}

	if err := e.Verify(ctx); err != nil {
		return err
	}
	e.recordServerContacts(l.servers)
	for i := range l.suspects {
		if err := e.expireSuspect(ctx, &l.suspects[i]); err != nil {
			return err
		}
	}
	return nil
}

// expireSuspect expires a node, unless a heartbeat has arrived while the majority was asked. Later ones are not
// acknowledged, so that the node is not told that it is safe and then expired.
func (e *Expiry) expireSuspect(ctx context.Context, s *suspect) error {
	why := fmt.Sprintf("%s was silent for %v", describe(&s.session), s.silent.Round(time.Millisecond))
	switch {
	case s.unreachable != "":
		why = s.unreachable
		s.all = e.Sessions(s.node.Name) // a login since the look does not prevent this expiry
		e.Beats.ForceStopAcks(s.all)
	case s.whole && !e.Beats.StopAcksOfSilent(s.limit, s.all):
		return nil
	case !s.whole && !e.Beats.StopAcks(s.session.Number, s.limit, s.all):
		return nil
	}
	expired, err := e.expireNode(ctx, *s, why)
	// A revocable expiry has closed the node's streams, and it gets new ones only after its return is committed.
	if err == nil && (!expired || s.revocable) {
		e.Beats.ResumeAcks(s.all)
	}
	return err
}

// look reads the state and the beats, and returns which nodes and sessions are late.
func (e *Expiry) look() *look {
	l := &look{census: census{missing: map[string]bool{}, known: map[string]bool{}, back: map[member.NodeID]bool{}, fenced: map[member.NodeID]bool{}}}
	var nodes []member.Node
	e.View(func(s *state.State) {
		l.readSessions(s)
		l.readVanished(s)
		l.readSpaces(s)
		l.readLeft(s)
		l.awaited = e.arrivals.Awaited(s)
		nodes = slices.Clone(s.Members().Nodes())
		e.sessionReports.keepSessions(func(session uint64) bool {
			_, known := s.Members().Session(session)
			return known
		})
	})
	e.breaker.pause.Note(l.breaker)
	e.serverBoots.Store(&l.serverBoots)
	e.recordServerContacts(l.servers)
	e.Beats.SpareForwarded(e.ServerContacts, timing.MissingSilence(e.Settings.Expiry))
	e.Beats.Measure(l.sessions, timing.SiblingSilence(e.Settings.Expiry))

	for i := range nodes {
		e.addNode(l, &nodes[i])
		if id := (member.NodeID{Node: nodes[i].Name, Incarnation: nodes[i].Incarnation}); e.arrivals.IsBack(id) {
			l.omit(id)
		}
	}
	e.noteExpected(l)
	e.addUnreachable(l)
	e.countMissing(&l.census)
	return l
}

// readSessions takes the sessions that have to give signs of life from the state.
func (l *look) readSessions(s *state.State) {
	alone := s.Alone()
	all := slices.Clone(s.Members().Sessions())
	l.sessions, l.serverBoots = make([]heartbeat.Watched, 0, len(all)), map[string]string{}
	for i := range all {
		x := &all[i]
		// The timers of a node that may return keep running, or the return of one session would renew the leases of all.
		over := x.Expired && !isRevocable(s, x.Node)
		if over || x.Program.Daemon != 0 { // its node daemon gives the signs of life
			continue
		}
		if x.Flags.Has(member.Server) {
			n, _ := s.Members().Node(x.Node)
			l.servers, l.serverBoots[x.Node] = append(l.servers, *x), n.BootID
		}
		lease, ends := alone[x.Number]
		l.sessions = append(l.sessions, heartbeat.Watched{Session: x, Alone: ends, Lease: time.Duration(lease) * time.Millisecond, Seen: s.Seen(x.Number)})
	}
	slices.SortStableFunc(l.sessions, func(a, b heartbeat.Watched) int { return strings.Compare(a.Node, b.Node) })
}

// addNode adds a node to the known, missing and suspected ones, and those of its late
// sessions that end alone to ended.
func (e *Expiry) addNode(l *look, n *member.Node) {
	if n.State != member.LoggedIn {
		return
	}
	sessions := l.of(n.Name)
	var limit time.Duration // the longest, since with a shorter one the node would be expired before all sessions know
	for i := range sessions {
		limit = max(limit, e.AllowedSilence(sessions[i].Session))
	}
	if l.addSilentMachine(n, sessions, limit) {
		return
	}
	s := suspect{node: *n}
	for i := range sessions {
		x := &sessions[i]
		x.Allowed = limit
		s.all = append(s.all, x.Number)

		if x.Alone {
			x.Allowed = timing.LeaseRelease(x.Lease, limit)
			if x.Late() {
				l.ended = append(l.ended, suspect{node: *n, session: *x.Session, silent: x.Silent, limit: x.Allowed, seen: x.Seen})
			}
			continue
		}

		l.count(n.Name, x.Silent, limit)
		if l.awaited[n.Name] {
			continue
		}
		if x.Late() && x.Silent > s.silent {
			s.session, s.silent, s.limit, s.seen = *x.Session, x.Silent, limit, x.Seen
		}
	}
	if s.silent > 0 {
		l.suspects = append(l.suspects, s)
	}
}

// count adds a node to the census of the breaker.
func (l *look) count(node string, silent, limit time.Duration) {
	l.known[node] = true
	l.longest = max(l.longest, limit)
	if !l.awaited[node] && silent > timing.MissingSilence(limit) {
		l.missing[node] = true
	}
}

// endSessions ends late sessions whose silence does not expire their node.
func (e *Expiry) endSessions(ctx context.Context, ended []suspect) error {
	if len(ended) == 0 {
		return nil
	}
	if err := e.Verify(ctx); err != nil {
		return err
	}

	for _, s := range ended {
		number := []uint64{s.session.Number}
		if !e.Beats.StopAcks(s.session.Number, s.limit, number) {
			continue
		}
		result, err := e.Do(ctx, state.EndSession{Term: e.Number, Session: s.session.Number, Seen: s.seen, Silent: s.silent.Milliseconds()})
		switch {
		case err != nil:
			return err
		case result.Reason == reason.StaleTerm:
			return fmt.Errorf("end of session %d is refused: %w", s.session.Number, gulmerr.ErrStaleTerm)
		case result.Reason != reason.None:
			e.Beats.ResumeAcks(number)
			continue
		}
		e.Counters.Ended.Add(1)
		e.Log.Info("silent session ended without its node", "node", s.node.Name, "incarnation", s.node.Incarnation, "session", s.session.Number,
			"process", s.session.Process, "dur", s.silent)
	}
	return nil
}

// expireNode proposes to expire a node, and reports whether it is expired. It is no
// error if the state refuses because the suspected session gave a sign of life or is
// gone. Signs of life of the node's other sessions change nothing: one silent session
// is enough to doubt the machine.
func (e *Expiry) expireNode(ctx context.Context, s suspect, why string) (bool, error) {
	n := s.node
	id := member.NodeID{Node: n.Name, Incarnation: n.Incarnation}
	c := state.Expire{
		Term: e.Number, NodeID: id, Seen: s.seen, Silent: s.silent.Milliseconds(), Reason: why,
		Heard: e.lastHeardAt(s.all), Alive: s.unreachable != "", Revocable: s.revocable,
	}
	if !s.whole {
		c.Session = s.session.Number
	}
	result, err := e.Do(ctx, c)
	switch {
	case err != nil:
		return false, err
	case result.Reason == reason.StaleTerm:
		return false, fmt.Errorf("expiry of node %s is refused: %w", n.Name, gulmerr.ErrStaleTerm)
	case result.Reason != reason.None:
		return false, nil
	}

	e.Counters.Expired.Add(1)
	e.Log.Info("node expired", "node", n.Name, "incarnation", n.Incarnation, "reason", why)
	return true, nil
}

// describe names a session in a reason.
func describe(x *member.Session) string { return fmt.Sprintf("session %d (%s)", x.Number, x.Process) }

// withoutRebooted returns the late nodes whose machine has not booted since.
func (e *Expiry) withoutRebooted(late []suspect) []suspect {
	return slices.DeleteFunc(late, func(s suspect) bool {
		return e.arrivals.HasRebooted(member.NodeID{Node: s.node.Name, Incarnation: s.node.Incarnation})
	})
}

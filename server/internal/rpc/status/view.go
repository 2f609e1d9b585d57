package status

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/identity"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/retained"
)

// Nodes returns every node of the configuration, and those that only the state
// still knows, by name.
func (m *Model) Nodes() []*gulmv1.Node { return m.nodes(m.cfg.Master.Current()) }

func (m *Model) nodes(t *master.Term) []*gulmv1.Node {
	var out []*gulmv1.Node
	m.cfg.Machine.View(func(s *state.State) {
		sessions := map[string][]*member.Session{}
		for i := range s.Members().Sessions() {
			x := &s.Members().Sessions()[i]
			sessions[x.Node] = append(sessions[x.Node], x)
		}
		for _, c := range m.cfg.Cluster().Nodes {
			out = append(out, m.nodeToWire(t, s, c.Name, sessions[c.Name]))
		}
		for _, n := range s.Members().Nodes() {
			if _, configured := m.cfg.Cluster().Node(n.Name); !configured {
				out = append(out, m.nodeToWire(t, s, n.Name, sessions[n.Name]))
			}
		}
		if t == nil {
			return
		}
		for _, name := range t.Doubt.Ahead(s) {
			if !slices.ContainsFunc(out, func(n *gulmv1.Node) bool { return n.GetName() == name }) {
				out = append(out, m.nodeToWire(t, s, name, nil))
			}
		}
	})
	slices.SortFunc(out, func(a, b *gulmv1.Node) int { return strings.Compare(a.GetName(), b.GetName()) })
	return out
}

// Node returns one node and the log index at which it was so.
func (m *Model) Node(name string) (n *gulmv1.Node, index uint64) {
	m.cfg.Machine.View(func(s *state.State) {
		n, index = m.nodeToWire(m.cfg.Master.Current(), s, name, slices.Collect(s.Members().SessionsOf(name))), s.Index()
	})
	return n, index
}

// nodeToWire returns what the state and the master know of a node with these sessions.
func (m *Model) nodeToWire(t *master.Term, s *state.State, name string, sessions []*member.Session) *gulmv1.Node {
	out := &gulmv1.Node{Name: name, LastBeatMs: -1, Server: m.cfg.Cluster().IsServer(name)}
	out.CertificateEndsMs = m.cfg.CertificateEnds(identity.ID{Cluster: m.cfg.Cluster().Name, Role: identity.Node, Name: name})
	if c, ok := m.cfg.Cluster().Node(name); ok {
		out.Address, out.MovedTo = c.Address(), m.movedTo(c)
	}
	out.Unaccounted = (t != nil && t.Doubt.WaitsFor(s, name)) || (!s.Doubt().Open() && s.MayHoldManual(name))
	m.addWatchdog(s, out)
	fences := s.ClusterLease() == 0 && !m.cfg.Cluster().LeasesOnly() // the state may have lost its first configuration
	out.AheadOfLog = fences && t != nil && slices.Contains(t.Doubt.Ahead(s), name)
	n, known := s.Members().Node(name)
	if n.State == member.Expired || out.GetAheadOfLog() {
		_, planned := m.cfg.Cluster().FencePlan(name)
		out.NoFenceMethod = !planned
	}
	out.LoginMayBeLost = m.cfg.Cluster().IsUnfenced(name) && out.GetAddress() != "" && loginMayBeLost(s, name, &n)
	if !known {
		return out
	}
	out.DaemonDeparture = gulmv1.Departure(n.DaemonDeparture)
	out.Number, out.Departure = n.Number, gulmv1.Departure(n.Departure)
	out.State, out.Incarnation, out.BootId, out.SinceMs = gulmv1.NodeState(n.State), n.Incarnation, n.BootID, n.Since
	out.Held, out.Physical = n.Ledger.Held, n.IsPhysical()
	out.AwaitsOperator = s.NeedsOperator(name)
	out.PowerOnOwed = n.PowerOnDue()
	out.Awaiting, out.AwaitsBoot = s.RetainedBy(name, retained.Operator), s.RetainedBy(name, retained.Boot)
	out.NoAgents = n.State == member.Expired && !s.NeedsAgents(name)
	if n.Fence.State != member.FenceNone {
		out.Fence = fenceToWire(&n)
	}
	addLeases(t, s, &n, out)
	if n.State != member.LoggedIn {
		out.Locks = s.RetainedBy(name, retained.Acknowledgeable)
	}
	if n.State == member.Expired {
		out.NeededForQuorum = m.needed(t, name, master.ServersAway(s))
		out.OneHostDevices = m.oneHostDevices(name)
	}
	proves := master.WatchdogProves(s, s.Guard(member.NodeID{Node: name, Incarnation: n.Incarnation}))
	retainedFor := map[uint64]int{}
	for e := range s.Retained().Of(name) {
		retainedFor[e.Session] += s.Locks().HeldByEntry(e.Number)
	}
	for _, x := range sessions {
		locks := s.Locks().Granted(lock.Session(x.Number))
		out.Locks += uint64(locks)
		locks += retainedFor[x.Number]
		w := &gulmv1.Session{
			Session: x.Number, Process: x.Process, Locks: uint64(locks), Attached: m.cfg.Hub.Attached(x.Number),
			WatchdogMs: x.Watchdog.Encode(), ExpiryMs: x.Expiry, LastBeatMs: -1,
			Unimportant: x.Flags.Has(member.Unimportant), Locked: x.Flags.Has(member.Locked), Container: x.Flags.Has(member.Container),
			Server: x.Flags.Has(member.Server), SinceMs: x.Since, Program: programToWire(&x.Program),
		}
		if !proves || out.GetAheadOfLog() {
			w.WatchdogMs = 0 // fence_node would rely on it
		}
		if t != nil {
			m.addReports(t, out, w, len(sessions) == 1)
		}
		out.Sessions = append(out.Sessions, w)
	}
	return out
}

// addReports adds what the master has heard of a session to it and to its node. isOnly says that the node has no other session.
func (m *Model) addReports(t *master.Term, n *gulmv1.Node, w *gulmv1.Session, isOnly bool) {
	own, daemon := t.Expiry.LastReport(w.GetSession()), t.Expiry.LastReport(w.GetProgram().GetDaemon())
	loggedIn := n.GetState() == gulmv1.NodeState_NODE_STATE_LOGGED_IN
	w.Stopped, w.Keepers = slices.Contains(daemon.Stopped, w.GetSession()), keepersToWire(w.GetSession(), daemon.Keepers)
	if at, ok := t.Beats.LastHeard(w.GetSession()); ok && loggedIn {
		w.LastBeatMs = time.Since(at).Milliseconds()
		if !w.Server || isOnly { // beside a node, its silence is not the machine's
			n.LastBeatMs = max(n.LastBeatMs, w.LastBeatMs)
		}
	}
	if w.Attached {
		w.ForwardedBy = t.Beats.Forwarder(w.GetSession())
	}
	w.Troubles = troublesToWire(own.Troubles, time.Now())
	n.OldGfs2 = n.GetOldGfs2() || own.OldGFS2
	n.Drained = n.GetDrained() || own.Drained
	if w.GetProgram() == nil && loggedIn {
		m.addConnectionTest(n, own)
	}
}

// loginMayBeLost reports whether nothing is known of a node since entries may have been lost. One with a fence method is fenced then.
func loginMayBeLost(s *state.State, name string, n *member.Node) bool {
	d := s.Doubt()
	isAbsent := n.State != member.LoggedIn && n.State != member.Expired
	return s.LostTokens() > 0 && isAbsent && n.Since <= d.Since && !slices.Contains(d.Settled, name)
}

// programToWire returns nil for a process that has logged in itself.
func programToWire(p *member.Program) *gulmv1.Program {
	if p.Daemon == 0 {
		return nil
	}
	return &gulmv1.Program{Daemon: p.Daemon, Pid: p.PID, User: p.User, OnEnd: gulmv1.ProgramEnd(p.OnEnd), Lockspaces: p.Lockspaces}
}

func fenceToWire(n *member.Node) *gulmv1.Fence {
	f := &n.Fence
	out := &gulmv1.Fence{
		Node: n.Name, Incarnation: f.Incarnation, State: gulmv1.FenceState(f.State), Reason: f.Reason, WantedMs: f.Wanted,
		SettledMs: f.Settled, Rounds: f.Rounds, By: f.By, Power: f.Power, Operator: f.Operator, AcknowledgedBy: f.AcknowledgedBy,
	}
	for _, a := range f.Attempts {
		out.Attempts = append(out.Attempts, AttemptToWire(a))
	}
	return out
}

// needed reports, on the master, whether the quorum needs a node's lock server, so
// that the node is not fenced. away are master.ServersAway.
func (m *Model) needed(t *master.Term, node string, away []string) bool {
	return t != nil && !m.cfg.Master.QuorumWithout(node, away)
}

// rebootProves reports whether the reboot of an expired node would end its fence.
func rebootProves(t *master.Term, s *state.State, node string) bool {
	return t != nil && t.Arrivals.WhyNoProofFor(s, node) == ""
}

// waitForReturns describes the nodes that have not come back since the whole cluster started.
func (m *Model) waitForReturns(t *master.Term) (out []*gulmv1.Wait) {
	m.cfg.Machine.View(func(s *state.State) {
		timeLeft := t.AwaitedIn(s)
		for _, n := range s.Members().Nodes() {
			if left, awaited := timeLeft(&n); awaited {
				out = append(out, notReturned(s, n.Name, left).Wait())
			}
		}
	})
	return out
}

// notReturned says why a silent node is not fenced after a start of the whole cluster.
func notReturned(s *state.State, node string, left time.Duration) diagnosis.Fact {
	f := diagnosis.Fact{Kind: diagnosis.KindNotReturned, Node: node, Time: left}
	if !s.Doubt().Open() { // else no request reaches the state
		f.Cause = diagnosis.UnlessWanted
	}
	return f
}

// waitForLogins describes the fenced nodes that cannot log in yet.
func (m *Model) waitForLogins() (out []*gulmv1.Wait) {
	m.cfg.Machine.View(func(s *state.State) {
		for _, n := range s.Members().Nodes() {
			if left, blocked := m.cfg.Master.LoginBlockedFor(s, &n); blocked {
				out = append(out, diagnosis.Fact{Kind: diagnosis.KindLoginDelayed, Node: n.Name, Time: left, Age: sinceMillis(n.Fence.Settled)}.Wait())
			}
		}
	})
	return out
}

// ineffectiveFences names the fenced nodes whose login was rejected, since they have not booted although their power
// was reported as cut.
func (m *Model) ineffectiveFences(nodes []*gulmv1.Node) (out []*gulmv1.Wait) {
	events := sync.OnceValue(func() []state.Event { return m.cfg.Machine.EventsAfter(0) })
	for _, n := range nodes {
		lied := func(x state.Event) bool {
			return x.Kind == state.FenceLied && x.Node == n.GetName() && x.Incarnation == n.GetIncarnation()
		}
		if n.GetState() == gulmv1.NodeState_NODE_STATE_FENCED && n.GetFence().GetPower() && slices.ContainsFunc(events(), lied) {
			out = append(out, diagnosis.Fact{Kind: diagnosis.KindFenceIneffective, Node: n.GetName()}.Wait())
		}
	}
	return out
}

// Members lists the sessions that have joined the requested lockspace, and their nodes.
func (m *Model) Members(req *gulmv1.NodesRequest) *gulmv1.NodesReply {
	var wanted []lock.Session
	for _, number := range req.GetSessions()[:min(len(req.GetSessions()), lock.MaxConflicts)] {
		wanted = append(wanted, lock.Session(number))
	}
	slices.Sort(wanted)

	reply, t := &gulmv1.NodesReply{}, m.cfg.Master.Current()
	m.cfg.Machine.View(func(s *state.State) {
		var space lock.SpaceState
		for sp := range s.Locks().Spaces(0) {
			if sp.Name == string(req.GetLockspace()) {
				space = *sp
			}
		}
		listed := space.Members
		if wanted != nil {
			listed = slices.Compact(wanted)
		}
		byNode := map[string][]*member.Session{}
		for _, number := range listed {
			if x, ok := s.Members().Session(uint64(number)); ok && space.Joined(number) {
				byNode[x.Node], reply.Members = append(byNode[x.Node], &x), append(reply.Members, x.Number)
			}
		}
		for _, name := range slices.Sorted(maps.Keys(byNode)) {
			if wanted == nil {
				byNode[name] = slices.Collect(s.Members().SessionsOf(name))
			}
			reply.Nodes = append(reply.Nodes, m.nodeToWire(t, s, name, byNode[name]))
		}
	})
	return reply
}

// keepersToWire returns those of one session, nil for none.
func keepersToWire(session uint64, all map[uint64]master.Keepers) *gulmv1.Keepers {
	keepers, ok := all[session]
	if !ok {
		return nil
	}
	out := &gulmv1.Keepers{Session: session, Count: keepers.Count, HoldUntilMs: keepers.HoldUntilMs}
	for _, p := range keepers.Processes {
		out.Processes = append(out.Processes, &gulmv1.Keeper{Pid: p.PID, Name: []byte(p.Name)})
	}
	return out
}

// troublesToWire returns failing probes with their times relative to now.
func troublesToWire(in []master.Trouble, now time.Time) []*gulmv1.ProbeTrouble {
	var out []*gulmv1.ProbeTrouble
	for _, t := range in {
		out = append(out, &gulmv1.ProbeTrouble{
			Probe: t.Probe, Error: t.Text, FailingMs: now.Sub(t.Since).Milliseconds(), StopsInMs: max(0, t.Stops.Sub(now).Milliseconds()),
			SinceMs: t.Since.UnixMilli(),
		})
	}
	return out
}

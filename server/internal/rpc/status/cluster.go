package status

import (
	"slices"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// Scope says what a status leaves out.
type Scope struct {
	// Brief leaves out nodes and lockspaces, and all waits but those of this server and for lost log entries.
	Brief bool
	// LeasesOnly leaves out the configuration warnings, which name fence devices, and what follows from events.
	LeasesOnly bool
}

// Status returns this server's view of itself and the cluster.
func (m *Model) Status(scope Scope) *gulmv1.StatusReply {
	s, t := m.cfg.Replica.Status(), m.cfg.Master.Current()
	reply := &gulmv1.StatusReply{
		Cluster: m.cfg.Cluster().Name, Server: m.cfg.Server, Role: RoleToWire(master.RoleOf(t, s)), Term: s.Term, Master: s.Leader,
		Quorate: s.Quorate, Quorum: m.quorum(s), CommitIndex: s.CommitIndex, AppliedIndex: s.AppliedIndex,
		UptimeMs: time.Since(m.started).Milliseconds(), Version: m.cfg.Version, Durability: m.cfg.Cluster().Lock.Durability,
		Refusals: m.cfg.Refusals(), Level: m.cfg.Level(), ClusterId: s.Cluster, KeyId: m.cfg.KeyID(), DataLost: s.DataLost,
		ClusterLeaseMs: m.cfg.Cluster().Lock.ClusterLease.Milliseconds(), NowMs: time.Now().UnixMilli(),
	}
	if m.cfg.RefusalReasons != nil {
		reply.RefusalReasons = m.cfg.RefusalReasons()
	}
	reply.Configuration, reply.DifferingFiles = m.cfg.Configured()
	if !scope.LeasesOnly {
		reply.ConfigurationWarnings = m.otherWarnings()
		m.cfg.Machine.View(func(st *state.State) { reply.KilledJobNodes = killedJobNodes(st.Events(), st.MayStillRun) })
	}
	m.cfg.Machine.View(func(st *state.State) {
		counts := st.Locks().Counts()
		locks, waiters := st.Locks().Shown()
		reply.Locks, reply.Waiters = uint64(locks), uint64(waiters)
		reply.Resources, reply.Lockspaces = uint64(counts.Resources), uint64(counts.Lockspaces)
		ranges := counts.Ranges
		reply.Ranges, reply.RangeWaiters, reply.RangeFiles = uint64(ranges.Ranges), uint64(ranges.Waiting), uint64(ranges.Files)
		reply.Sessions, reply.Digest = services(st), st.Digest()
		reply.Servers = m.serverStatus(s, st.ServersLeft())
		reply.Breaker, reply.FaultyFences = breaker(t, st.Breaker()), m.faultyFences(st)
		if t != nil && st.Doubt().Open() {
			reply.InDoubt, reply.Waits = true, []*gulmv1.Wait{t.Doubt.Awaited(st).Wait()}
		}
	})

	if m.cfg.Credentials != nil {
		reply.CertificateEndsMs = m.cfg.Credentials().Pair.Leaf.NotAfter.UnixMilli()
	}
	if m.cfg.Revocations != nil {
		reply.Revocations = m.cfg.Revocations()
	}

	if t != nil {
		reply.UnusedLocks = min(t.Expiry.UnusedLocks(), reply.GetLocks()) // the nodes may have unlocked some since
	}
	if !scope.Brief {
		m.addCluster(t, reply)
	}
	if !scope.Brief && !scope.LeasesOnly {
		var failing []*gulmv1.Wait
		m.cfg.Machine.View(func(st *state.State) { reply.FailedJobs, failing = failedJobs(st) })
		reply.Waits = append(reply.Waits, failing...)
	}
	for _, w := range m.serverWaits(s) {
		if !scope.Brief || w.GetServer() == m.cfg.Server {
			reply.Waits = append(reply.Waits, w)
		}
	}
	reply.OutageMs = m.outages.byTerm()
	reply.WaitingFor = diagnosis.WaitingFor(reply.GetWaits())
	return reply
}

// addCluster adds nodes and lockspaces to a status, and what they wait for.
func (m *Model) addCluster(t *master.Term, reply *gulmv1.StatusReply) {
	spaces, journals := m.viewSpaces(t), m.JournalSpaces()
	reply.KernelLockspaces, reply.DirtyJournals = ofKernels(spaces), dirtyJournals(journals)
	reply.Nodes = m.nodes(t)
	reply.PendingFences = pendingFences(reply.GetNodes())
	reply.Counters = m.cfg.Master.Counters()
	proves := func(node string) (yes bool) {
		m.cfg.Machine.View(func(st *state.State) { yes = rebootProves(t, st, node) })
		return yes
	}
	var idle, returns, network, reported []*gulmv1.Wait
	if t != nil {
		idle, returns = m.idleHolders(t, reply.GetNodes()), m.waitForReturns(t)
		network = slices.Concat(t.Expiry.LastNetworkWaits(), m.waitForNames(t))
		reported = slices.Concat(m.markSpectators(t, m.waitsOfNodes(t, reply.GetNodes())), m.compareStorage(t))
	}
	reply.Waits = slices.Concat(
		reply.GetWaits(),
		diagnosis.LockWaits(reply, proves),
		idle,
		m.waitForLeft(),
		returns,
		m.waitForLogins(),
		m.waitForPower(reply.GetServers()),
		m.ineffectiveFences(reply.GetNodes()),
		m.defects(),
		diagnosis.JournalWaits(journals),
		diagnosis.MemberWaits(spaces),
		network,
		m.reachedLimits(),
		reported,
		m.waitForWatchdogs(),
		m.guestsWithoutProof(),
	)
	if t != nil {
		addFenceAccess(t, reply)
	}
}

// quorum returns the majority of the servers that have a vote, or of the configured ones before there is a log.
func (m *Model) quorum(s replica.Status) uint32 {
	voters := slices.DeleteFunc(slices.Clone(s.Peers), func(p replica.PeerStatus) bool { return !p.Voter })
	if len(voters) == 0 {
		return uint32(m.cfg.Cluster().Quorum())
	}
	return uint32(len(voters)/2 + 1)
}

func pendingFences(nodes []*gulmv1.Node) (out []*gulmv1.Fence) {
	for _, n := range nodes {
		if n.GetState() == gulmv1.NodeState_NODE_STATE_EXPIRED {
			out = append(out, n.GetFence())
		}
	}
	return out
}

// serverStatus returns what this server knows of all servers; left are the names of those
// that have logged out.
func (m *Model) serverStatus(s replica.Status, left []string) []*gulmv1.ServerStatus {
	contacts := map[string]time.Duration{}
	votes := map[string]bool{}
	for _, p := range s.Peers {
		contacts[p.Name] = p.LastContact
		votes[p.Name] = p.Voter
	}

	var out []*gulmv1.ServerStatus
	latencies := m.cfg.Replica.Latencies()
	for _, server := range m.cfg.Cluster().Servers() {
		address, _ := m.cfg.Addresses.Core(server)
		x := &gulmv1.ServerStatus{Name: server.Name, Address: address, LastContactMs: -1, NoVote: s.Leading && !votes[server.Name]}
		x.DiskLatencyUs, x.NetworkLatencyUs = latencies[server.Name].Disk.Microseconds(), latencies[server.Name].Network.Microseconds()

		// Only the master hears of all servers; a standby hears of the master.
		contact, known := contacts[server.Name]
		switch {
		case server.Name == m.cfg.Server:
			contact, known = 0, true
		case !s.Leading && server.Name == s.Leader:
			contact = s.LastContact
		case !s.Leading:
			known = false
		}
		if known && contact >= 0 {
			x.LastContactMs = contact.Milliseconds()
			x.Reachable = contact < master.ContactLimit
		}

		for _, name := range left {
			x.LoggedOut = x.LoggedOut || name == server.Name
		}
		out = append(out, x)
	}
	return out
}

func breaker(t *master.Term, b state.Breaker) *gulmv1.Breaker {
	out := &gulmv1.Breaker{
		Paused: b.Paused, Reason: b.Reason, Operator: b.Operator, SinceMs: b.Since, Overridden: b.Overridden, Trips: b.Trips, Resumes: b.Resumes,
	}
	if t != nil {
		missing, loggedIn := t.Expiry.LastCensus()
		out.Missing, out.MissingNodes, out.LoggedIn = uint32(len(missing)), missing, uint32(loggedIn)
	}
	return out
}

// services counts the sessions, without those of the lock servers themselves.
func services(s *state.State) (n uint64) {
	for _, x := range s.Members().Sessions() {
		if !x.Flags.Has(member.Server) {
			n++
		}
	}
	return n
}

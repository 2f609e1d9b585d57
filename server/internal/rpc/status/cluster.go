package status

import (
	"fmt"
	"slices"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// mereAlarms are the kinds for which nothing waits.
var mereAlarms = []diagnosis.Kind{
	diagnosis.KindFenceNoReboot, diagnosis.KindSharedOutlet, diagnosis.KindFencePretends, diagnosis.KindLogDropped, diagnosis.KindNodeLog,
	diagnosis.KindServerSettings, diagnosis.KindNodeSettings, diagnosis.KindFenceNotRedundant,
}

// Scope says what a status leaves out.
type Scope struct {
	// Brief leaves out nodes and lockspaces, and all waits but those of this server and for lost log entries.
	Brief bool
	// LeasesOnly leaves out the configuration warnings, which name fence devices, and what follows from events.
	LeasesOnly bool
}

// Status returns this server's view of itself and the cluster.
func (m *Model) Status(scope Scope) *gulmv1.StatusReply {
	s := m.cfg.Replica.Status()
	reply := &gulmv1.StatusReply{
		Cluster: m.cfg.Cluster().Name, Server: m.cfg.Server, Role: RoleToWire(m.cfg.Master.Role(s)), Term: s.Term, Master: s.Leader,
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
		reply.Breaker, reply.FaultyFences = m.breaker(st.Breaker()), m.faultyFences(st)
		if text := m.cfg.Master.WaitingForDoubt(st); text != "" {
			reply.InDoubt, reply.Waits = true, []*gulmv1.Wait{diagnosis.KindDoubt.Wait(text, 0)}
		}
	})

	if m.cfg.Credentials != nil {
		reply.CertificateEndsMs = m.cfg.Credentials().Pair.Leaf.NotAfter.UnixMilli()
	}
	if m.cfg.Revocations != nil {
		reply.Revocations = m.cfg.Revocations()
	}

	reply.UnusedLocks = min(m.cfg.Master.UnusedLocks(), reply.GetLocks()) // the nodes may have unlocked some since
	if !scope.Brief {
		m.addCluster(reply)
		m.addFenceAccess(reply)
	}
	for _, w := range m.serverWaits(s) {
		if !scope.Brief || w.GetServer() == m.cfg.Server {
			reply.Waits = append(reply.Waits, w)
		}
	}
	reply.OutageMs = m.outages.byTerm()
	for _, w := range reply.GetWaits() {
		if !slices.Contains(mereAlarms, diagnosis.Kind(w.GetKind())) {
			reply.WaitingFor = append(reply.WaitingFor, w.GetText())
		}
	}
	return reply
}

// addCluster adds nodes and lockspaces to a status, and what they wait for.
func (m *Model) addCluster(reply *gulmv1.StatusReply) {
	spaces, journals := m.viewSpaces(), m.JournalSpaces()
	reply.KernelLockspaces, reply.DirtyJournals = ofKernels(spaces), dirtyJournals(journals)
	reply.Nodes = m.Nodes()
	reply.PendingFences = pendingFences(reply.GetNodes())
	reply.Counters = m.cfg.Master.Counters()
	orReboot := func(node string) (text string) {
		m.cfg.Machine.View(func(st *state.State) { text = m.orReboot(st, node) })
		return text
	}
	reply.Waits = slices.Concat(
		reply.GetWaits(),
		waitForResume(reply.GetBreaker()),
		waitForFailed(reply.GetNodes(), orReboot),
		waitForLocks(reply.GetWaiters()+reply.GetRangeWaiters()),
		m.idleHolders(reply.GetNodes()),
		m.waitForLeft(),
		m.waitForReturns(),
		m.waitForLogins(),
		m.waitForPower(reply.GetServers()),
		m.ineffectiveFences(reply.GetNodes()),
		m.defects(),
		waitForJournals(journals),
		waitForMembers(spaces),
		m.cfg.Master.NetworkWaits(),
		m.waitForNames(),
		m.reachedLimits(),
		m.markSpectators(m.waitsOfNodes(reply.GetNodes())),
		m.compareStorage(),
		m.waitForWatchdogs(),
		m.guestsWithoutProof(),
	)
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

func (m *Model) breaker(b state.Breaker) *gulmv1.Breaker {
	missing, loggedIn := m.cfg.Master.Missing()
	return &gulmv1.Breaker{
		Paused: b.Paused, Reason: b.Reason, Operator: b.Operator, SinceMs: b.Since, Overridden: b.Overridden, Trips: b.Trips,
		Resumes: b.Resumes, Missing: uint32(len(missing)), MissingNodes: missing, LoggedIn: uint32(loggedIn),
	}
}

// waitForResume describes a pause of automatic fencing.
func waitForResume(b *gulmv1.Breaker) []*gulmv1.Wait {
	if !b.GetPaused() {
		return nil
	}
	who := ""
	if b.GetOperator() != "" {
		who = " by " + b.GetOperator()
	}
	text := fmt.Sprintf("automatic fencing is PAUSED%s: %s; %d of %d nodes are missing; their locks stay held; "+
		"gulm_tool fence resume ends the pause", who, b.GetReason(), b.GetMissing(), b.GetLoggedIn())
	return []*gulmv1.Wait{diagnosis.KindPaused.Wait(text, sinceMillis(b.GetSinceMs()))}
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

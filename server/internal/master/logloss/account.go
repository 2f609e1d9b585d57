package logloss

import (
	"slices"

	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// Each master clears the machines anew: what an earlier one has learned may be lost, too.

// Clear records that this log contains all that a session has seen, and for a node daemon all that its machine has.
func (t *Doubt) Clear(session uint64, isDaemon bool) {
	t.View(func(s *state.State) {
		x, known := s.Members().Session(session)
		if !known || !s.Doubt().Open() {
			return
		}
		t.mu.Lock()
		t.cleared[session] = true
		if isDaemon {
			t.nodeDaemons[session] = true
		}
		t.mu.Unlock()
		t.isAccounted(s, x.Node) // the session may log out before the next look
	})
}

// WaitsFor reports whether an open doubt waits for a node.
func (t *Doubt) WaitsFor(s *state.State, node string) bool {
	return s.Doubt().Open() && slices.Contains(t.unaccounted(s), node)
}

// unaccounted returns the nodes that may hold something that the servers have lost, by name: of the
// configuration, those that only the state still knows, and those that neither knows.
func (t *Doubt) unaccounted(s *state.State) []string {
	nodes := t.Ahead(s)
	if s.Doubt().Late {
		return nodes
	}
	nodes = append(nodes, t.fencedNodes()...)
	for _, n := range s.Members().Nodes() {
		if n.State == member.LoggedIn || n.State == member.Expired {
			nodes = append(nodes, n.Name)
		}
	}
	slices.Sort(nodes)

	return slices.DeleteFunc(slices.Compact(nodes), func(node string) bool { return t.isAccounted(s, node) })
}

// isSettled reports whether a node was fenced or acknowledged since the newest doubt began.
func isSettled(s *state.State, node string) bool {
	_, settled := slices.BinarySearch(s.Doubt().Settled, node)
	return settled
}

// isAccounted reports whether a node holds nothing that the servers have lost: it is settled, has reported and all its
// sessions are cleared, or accountExpired has accepted its report.
// A lock server holds nothing. If it answers it speaks for its machine, unless a node daemon runs there. If it does
// not, only a node daemon can.
func (t *Doubt) isAccounted(s *state.State, node string) bool {
	if t.IsAhead(s, node) {
		return false
	}
	if isSettled(s, node) {
		return true
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, refused := t.refused[node]; refused || t.accounted[node] {
		return !refused
	}

	shown := t.reported[node] || t.answering[node] && !t.daemons[node]
	serverSilent, hasDaemon := false, false
	for x := range s.Members().SessionsOf(node) {
		switch {
		case x.Expired:
			return false
		case x.Program.Daemon != 0: // its daemon speaks for it
		case x.Flags.Has(member.Server):
			serverSilent = !t.answering[node]
		case !t.cleared[x.Number]:
			return false
		default:
			shown, hasDaemon = true, hasDaemon || t.nodeDaemons[x.Number]
		}
	}
	if serverSilent && !hasDaemon {
		return false
	}
	if shown {
		t.accounted[node] = true
	}
	return shown
}

// noteServers records which lock servers answer. The replicated log must not be asked while the state
// is being looked at.
func (t *Doubt) noteServers() {
	answering, daemons := map[string]bool{}, map[string]bool{}
	peers := t.Servers().Peers
	var former []string
	t.View(func(s *state.State) {
		former = slices.Clone(s.Doubt().FormerServers)
		for _, p := range peers {
			answering[p.Name] = p.Self || p.LastContact >= 0 && p.LastContact < tenure.ContactLimit
			daemons[p.Name] = p.Node || !t.Contains(s, Position{p.SeenTerm, p.SeenIndex})
		}
	})
	if t.logs.HasMajority(former) {
		t.noteMajority()
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.answering, t.daemons = answering, daemons
}

// fencedNodes returns the names of the nodes that may log in and can be fenced, or all of a leases-only cluster.
func (t *Doubt) fencedNodes() (names []string) {
	for _, n := range t.Cluster().Nodes {
		if len(n.Methods) > 0 || t.Cluster().LeasesOnly() {
			names = append(names, n.Name)
		}
	}
	return names
}

package console

import (
	"cmp"
	"slices"
	"strings"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
)

// The states of a node on the page, those with trouble first.
const (
	nodeFailed    = "failed"
	nodeSilent    = "silent"
	nodeFenced    = "fenced"
	nodeTimedOut  = "timed out"
	nodeLoggedIn  = "logged in"
	nodeLoggedOut = "logged out"
)

var nodeOrder = []string{nodeFailed, nodeSilent, nodeFenced, nodeTimedOut, nodeLoggedIn, nodeLoggedOut}

// Node is one machine that uses locks.
type Node struct {
	Name string `json:"name"`
	// State is one of nodeOrder, and SinceMs when it began.
	State   string `json:"state"`
	SinceMs int64  `json:"since_ms"`
	// BeatMs is how long ago it gave its last sign of life, -1 unless the master tells it, and ExpiryMs the silence
	// after which it is expired.
	BeatMs   int64  `json:"beat_ms"`
	ExpiryMs int64  `json:"expiry_ms"`
	Locks    uint64 `json:"locks"`
	// Unknown: it may use locks and run jobs that are not listed.
	Unknown bool   `json:"unknown"`
	Waits   int    `json:"waits"`
	Note    string `json:"note"`
}

// Census counts the nodes.
type Census struct {
	Total   int            `json:"total"`
	ByState map[string]int `json:"by_state"`
	// ExpiryMs is the longest of all.
	ExpiryMs int64 `json:"expiry_ms"`
}

// nodes describes the machines that use locks or did, those with trouble first. Lock servers that do nothing else are left out.
func nodes(s *scene) ([]Node, Census) {
	out, census := []Node{}, Census{ByState: map[string]int{}}
	for _, n := range s.best.GetNodes() {
		if isNoNode(n) {
			continue
		}
		x := s.node(n)
		out = append(out, x)
		census.Total++
		census.ByState[x.State]++
		census.ExpiryMs = max(census.ExpiryMs, x.ExpiryMs)
	}
	slices.SortStableFunc(out, func(a, b Node) int {
		return cmp.Or(cmp.Compare(slices.Index(nodeOrder, a.State), slices.Index(nodeOrder, b.State)), cmp.Compare(min(len(b.Note), 1), min(len(a.Note), 1)))
	})
	return out, census
}

// node describes a node, for the table and its panel alike.
func (s *scene) node(n *gulmv1.Node) Node {
	x := Node{
		Name: n.GetName(), State: word(n.GetState(), "NODE_STATE_"), SinceMs: n.GetSinceMs(), BeatMs: n.GetLastBeatMs(), ExpiryMs: expiry(n),
		Locks: n.GetLocks(), Unknown: hasUnknownWork(n), Waits: s.waiting[n.GetName()], Note: s.retainedBy(n.GetName()).note,
	}
	switch {
	case n.GetState() == gulmv1.NodeState_NODE_STATE_EXPIRED:
		x.State = nodeFailed
	case hasTimedOut(n):
		x.State = nodeTimedOut
	case n.GetState() != gulmv1.NodeState_NODE_STATE_LOGGED_IN:
	case isOnlyServer(n):
		x.State, x.SinceMs, x.BeatMs = nodeLoggedOut, 0, -1
	case diagnosis.IsSilent(n):
		x.State, x.SinceMs = nodeSilent, s.now-x.BeatMs
	case slices.ContainsFunc(n.GetSessions(), func(x *gulmv1.Session) bool { return len(x.GetTroubles()) > 0 }):
		x.Note = "a probe fails"
	}
	x.Note = strings.TrimPrefix(strings.Join(append([]string{x.Note}, diagnosis.NodeNotes(n)...), ", "), ", ")
	return x
}

// isNoNode reports whether a machine is a lock server that has no state as a node.
func isNoNode(n *gulmv1.Node) bool {
	return isOnlyServer(n) && !diagnosis.IsAbsent(n) && n.GetState() != gulmv1.NodeState_NODE_STATE_EXPIRED
}

func isOnlyServer(n *gulmv1.Node) bool {
	return n.GetServer() && !slices.ContainsFunc(n.GetSessions(), func(x *gulmv1.Session) bool { return !x.GetServer() })
}

func expiry(n *gulmv1.Node) (ms int64) {
	for _, x := range n.GetSessions() {
		ms = max(ms, x.GetExpiryMs())
	}
	return ms
}

// hasUnknownWork reports whether a node may be running jobs of which the lock servers know nothing.
func hasUnknownWork(n *gulmv1.Node) bool {
	return n.GetState() == gulmv1.NodeState_NODE_STATE_EXPIRED || n.GetUnaccounted()
}

// hasTimedOut reports whether a node has failed, and its machine was not touched.
func hasTimedOut(n *gulmv1.Node) bool {
	if n.GetState() == gulmv1.NodeState_NODE_STATE_LOGGED_OUT { // as a state from below level 4 has recorded it
		return n.GetDeparture() == gulmv1.Departure_DEPARTURE_FAILED
	}
	return n.GetState() == gulmv1.NodeState_NODE_STATE_FENCED && n.GetFence().GetState() == gulmv1.FenceState_FENCE_STATE_LEASE_ENDED
}

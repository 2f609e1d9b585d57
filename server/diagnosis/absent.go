package diagnosis

import (
	"fmt"
	"slices"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// presence is whether a machine takes part as a node.
type presence uint8

const (
	present    presence = iota // also while it is expired, which is a problem of its own
	onlyServer                 // a lock server that is not known to have been a node
	visitor                    // it has left, and nodes.ccs does not list it, so nothing expects it back

	// The rest are absent.
	neverLoggedIn
	loggedOut
	failed
)

func presenceOf(n *gulmv1.Node) presence {
	state := n.GetState()
	switch {
	case slices.ContainsFunc(n.GetSessions(), func(s *gulmv1.Session) bool { return !s.GetServer() }),
		state == gulmv1.NodeState_NODE_STATE_EXPIRED, state == gulmv1.NodeState_NODE_STATE_LOGGED_IN && !n.GetServer():
		return present
	case n.GetServer() && n.GetDeparture() == gulmv1.Departure_DEPARTURE_NONE && n.GetCertificateEndsMs() == 0:
		return onlyServer
	case n.GetAddress() == "":
		return visitor
	case n.GetDeparture() == gulmv1.Departure_DEPARTURE_FAILED, state == gulmv1.NodeState_NODE_STATE_FENCED && !n.GetServer():
		return failed
	case n.GetIncarnation() == 0:
		return neverLoggedIn
	}
	return loggedOut
}

// IsAbsent reports whether a configured node is not logged in. The login of a lock server does not count for the
// node on its machine, and a dedicated lock server is no node.
func IsAbsent(n *gulmv1.Node) bool { return presenceOf(n) >= neverLoggedIn }

// isLoggedIn reports whether a node daemon or an application of a node that has not failed is logged in.
func isLoggedIn(n *gulmv1.Node) bool {
	return n.GetState() == gulmv1.NodeState_NODE_STATE_LOGGED_IN && presenceOf(n) == present
}

// daemonProcess is the name under which a node daemon logs in.
const daemonProcess = "gulm_noded"

// daemonLeft returns how the node daemon has left a node that only applications with their own logins keep logged in.
func daemonLeft(n *gulmv1.Node) gulmv1.Departure {
	isDaemon := func(s *gulmv1.Session) bool { return s.GetProgram() == nil && s.GetProcess() == daemonProcess }
	if !isLoggedIn(n) || slices.ContainsFunc(n.GetSessions(), isDaemon) {
		return gulmv1.Departure_DEPARTURE_NONE
	}
	return n.GetDaemonDeparture()
}

// NodeNotes returns in a few words each what a table of nodes must add to the state of one.
func NodeNotes(n *gulmv1.Node) (notes []string) {
	if (n.GetState() == gulmv1.NodeState_NODE_STATE_LOGGED_IN && IsAbsent(n)) || daemonLeft(n) != gulmv1.Departure_DEPARTURE_NONE {
		notes = append(notes, "no node daemon")
	}
	if n.GetLoginMayBeLost() && IsAbsent(n) {
		notes = append(notes, "its login may be lost")
	}
	if failed := n.GetFailedConnections(); len(failed) > 0 {
		notes = append(notes, "cannot connect to "+list(serversOf(failed), "or"))
	}
	if n.GetMovedTo() != "" {
		notes = append(notes, "calls from "+n.GetMovedTo())
	}
	return notes
}

// census has the names of the machines.
type census map[presence][]string

// census is empty without a master: the view of another server may be old.
func (c *Cluster) census() census {
	names := census{}
	for _, n := range c.Serving.GetNodes() {
		p := presenceOf(n)
		names[p] = append(names[p], n.GetName())
	}
	return names
}

func (c census) absent() int { return len(c[neverLoggedIn]) + len(c[loggedOut]) + len(c[failed]) }

// summary names the dedicated lock servers too, since one whose node daemon has never started looks the same.
func (c census) summary() string {
	text := fmt.Sprintf("Nodes logged in: %d of %d. ", len(c[present]), len(c[present])+c.absent())
	if len(c[onlyServer]) > 0 {
		text += "Lock server only: " + list(c[onlyServer], "and") + ". "
	}
	return text
}

// allDrained finds what no drain can prevent: that the last other node leaves afterwards.
func (c *Cluster) allDrained() []finding {
	nodes := c.Serving.GetNodes()
	startsJobs := func(n *gulmv1.Node) bool { return isLoggedIn(n) && !n.GetDrained() }
	if slices.ContainsFunc(nodes, (*gulmv1.Node).GetDrained) && !slices.ContainsFunc(nodes, startsJobs) {
		return []finding{{kind: KindAllDrained}}
	}
	return nil
}

// absentNodes names the nodes that have not returned from a failure, unless one of the other findings is about them.
// Possible log loss is about all of them: it may keep a running daemon from logging in, and names the nodes that it waits for.
func (c *Cluster) absentNodes(others []finding) (all []finding) {
	if c.Serving.GetInDoubt() {
		return nil
	}
	for _, n := range c.Serving.GetNodes() {
		if daemonLeft(n) == gulmv1.Departure_DEPARTURE_FAILED {
			all = append(all, finding{kind: KindDaemonMissing, node: n.GetName()})
		}
		isUnknown := n.GetLoginMayBeLost() && IsAbsent(n)
		if (presenceOf(n) != failed && !isUnknown) || slices.ContainsFunc(others, func(f finding) bool { return f.node == n.GetName() }) {
			continue
		}
		if presenceOf(n) != failed {
			all = append(all, finding{kind: KindLoginLost, node: n.GetName()})
			continue
		}
		start, since := "the machine and its node daemon", n.GetSinceMs()
		if n.GetState() == gulmv1.NodeState_NODE_STATE_LOGGED_IN { // by its lock server
			start, since = "its node daemon", 0
		}
		if slices.ContainsFunc(c.Answers, func(a Answer) bool { return a.Name == n.GetName() && a.Status != nil }) {
			start = "its node daemon"
		}
		all = append(all, finding{kind: KindAbsent, node: n.GetName(), sinceMs: since, values: []string{"{start}", start}})
	}
	return all
}

// shortenAbsent leaves the steps to the first absent node: they are the same for all.
func shortenAbsent(all []Problem) {
	first := slices.IndexFunc(all, func(p Problem) bool { return p.Kind == KindAbsent })
	for i := first + 1; i < len(all); i++ {
		if all[i].Kind == KindAbsent {
			all[i].Effect, all[i].Steps = "", nil
		}
	}
}

// serverLogins explains why the table of nodes shows some of these absent ones as logged in, "" if it shows none so.
func (c *Cluster) serverLogins(absent []string) string {
	var names []string
	for _, n := range c.Serving.GetNodes() {
		if n.GetState() == gulmv1.NodeState_NODE_STATE_LOGGED_IN && slices.Contains(absent, n.GetName()) {
			names = append(names, n.GetName())
		}
	}
	if len(names) == 0 {
		return ""
	}
	return "; on " + list(names, "and") + " only the lock server is logged in"
}

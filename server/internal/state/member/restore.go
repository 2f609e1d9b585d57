package member

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Restore replaces everything, as read from a snapshot, and takes the slices over. An
// error says what no sequence of commands can lead to.
func (r *Registry) Restore(nodes []Node, sessions []Session, lastSession uint64) error {
	*r = Registry{nodes: nodes, sessions: sessions, lastSession: lastSession, forgotten: r.forgotten, migrated: r.migrated}
	slices.SortFunc(r.nodes, func(a, b Node) int { return strings.Compare(a.Name, b.Name) })
	slices.SortFunc(r.sessions, func(a, b Session) int { return cmp.Compare(a.Number, b.Number) })
	for i := range r.sessions {
		r.byNode.Add(r.sessions[i].Node, r.sessions[i].Number)
	}
	return r.Check()
}

// Check returns what is inconsistent among the nodes and sessions, nil if nothing
// is.
func (r *Registry) Check() error {
	having := make([]int, len(r.nodes)) // sessions of each node
	for i := range r.sessions {
		s := &r.sessions[i]
		at, known := r.findNode(s.Node)
		if !known {
			return fmt.Errorf("session %d belongs to node %q, which is unknown", s.Number, s.Node)
		}
		if err := r.checkSession(i, &r.nodes[at]); err != nil {
			return fmt.Errorf("session %d of node %q %w", s.Number, s.Node, err)
		}
		having[at]++
	}

	for i := range r.nodes {
		n := &r.nodes[i]
		if i > 0 && r.nodes[i-1].Name == n.Name {
			return fmt.Errorf("node %q exists twice", n.Name)
		}
		if err := n.check(); err != nil {
			return fmt.Errorf("node %q %w", n.Name, err)
		}
		if how := max(n.Departure, n.DaemonDeparture); how > FailedDeparture {
			return fmt.Errorf("node %q has the unknown departure %d", n.Name, how)
		}
		// A node is logged in by its sessions, and they stay until its fence.
		if (having[i] > 0) != (n.State == LoggedIn || n.State == Expired) {
			return fmt.Errorf("node %q is %v and has %d sessions", n.Name, n.State, having[i])
		}
	}
	return r.checkLogins()
}

// checkSession returns why the session at a place cannot be one of node n.
func (r *Registry) checkSession(i int, n *Node) error {
	s := &r.sessions[i]

	switch {
	case s.Number == 0 || s.Number > r.lastSession:
		return fmt.Errorf("has no number from 1 to %d", r.lastSession)
	case i > 0 && r.sessions[i-1].Number == s.Number:
		return errors.New("exists twice")
	case !isValidWatchdog(s.Watchdog), s.FeedsIdle && !s.Watchdog.IsSet():
		return fmt.Errorf("has a watchdog timeout of %d ms", s.Watchdog.ResetMs)
	case s.Withdrawal != 0 && s.Watchdog.IsSet(), s.Withdrawal == 0 && s.KeepsFeeding:
		return fmt.Errorf("has a watchdog that contradicts its withdrawal at log index %d", s.Withdrawal)
	case s.Incarnation != n.Incarnation:
		return fmt.Errorf("is of incarnation %d, the node of %d", s.Incarnation, n.Incarnation)
	case s.Expired != (n.State == Expired):
		return fmt.Errorf("is expired: %v, but the node is %v", s.Expired, n.State)
	case s.Flags&^allFlags != 0:
		return fmt.Errorf("has unknown flags: %#x", uint8(s.Flags))
	case s.LoginID == LoginID{}:
		return errors.New("has no login ID")
	case s.Job > JobWaitUnlimited:
		return fmt.Errorf("has an unknown kind of job: %d", s.Job)
	case !s.Announcement.valid():
		return fmt.Errorf("announces %d bytes under the lock of order %d", len(s.Announcement.Value), s.Announcement.Order)
	case !s.Program.valid():
		return fmt.Errorf("has the program %+v", s.Program)
	case s.Program.Daemon != 0 && !r.isDaemon(s.Program.Daemon, s.Node):
		return fmt.Errorf("is a program of session %d, which is no node daemon there", s.Program.Daemon)
	case s.Flags.Has(Server) != (s.LoginID == ServerLogin()):
		return fmt.Errorf("has flags %#x and login ID %x", uint8(s.Flags), s.LoginID)
	}
	return nil
}

// checkLogins finds two sessions of a node with the same login ID.
func (r *Registry) checkLogins() error {
	byLogin := slices.Clone(r.sessions)
	compare := func(a, b Session) int {
		return cmp.Or(strings.Compare(a.Node, b.Node), slices.Compare(a.LoginID[:], b.LoginID[:]))
	}
	slices.SortFunc(byLogin, compare)
	for i := 1; i < len(byLogin); i++ {
		if compare(byLogin[i-1], byLogin[i]) == 0 {
			return fmt.Errorf("sessions %d and %d of node %q have the same login ID", byLogin[i-1].Number, byLogin[i].Number, byLogin[i].Node)
		}
	}
	return nil
}

// check returns what is impossible about a node, apart from its sessions.
func (n *Node) check() error {
	f := &n.Fence
	switch {
	case n.Name == "" || n.BootID == "" || n.Incarnation == 0:
		return fmt.Errorf("has boot ID %q and incarnation %d", n.BootID, n.Incarnation)
	case n.State > Fenced || f.State > FenceLeaseEnded:
		return fmt.Errorf("is in state %d, its fence in state %d", n.State, f.State)
	case (f.State == FenceNone) != (f.Incarnation == 0) || f.Incarnation > n.Incarnation:
		return fmt.Errorf("is of incarnation %d, its fence in state %d of incarnation %d", n.Incarnation, f.State, f.Incarnation)
	case (n.State == Expired) != (f.State == FenceWanted):
		return fmt.Errorf("is %v, its fence in state %d", n.State, f.State)
	case (n.State == Expired || n.State == Fenced) && f.Incarnation != n.Incarnation:
		return fmt.Errorf("is %v in incarnation %d, its fence is of incarnation %d", n.State, n.Incarnation, f.Incarnation)
	case f.Power && f.State != FenceSucceeded:
		return fmt.Errorf("lost its power by a fence in state %d", f.State)
	case f.Revocable && (!f.LeasesOnly || f.State != FenceWanted):
		return fmt.Errorf("may return from a fence in state %d, with leases only: %v", f.State, f.LeasesOnly)
	case f.Required && (f.LeasesOnly || f.State == FenceNone):
		return fmt.Errorf("requires a fence in state %d, with leases only: %v", f.State, f.LeasesOnly)
	case f.Rebooted && (f.State == FenceNone || f.State == FenceWanted):
		return fmt.Errorf("has booted since a fence in state %d", f.State)
	case f.State == FenceNone && f.Operator != "", f.AcknowledgedBy != "" && !f.State.settled():
		return fmt.Errorf("has a fence in state %d with operator %q, acknowledged by %q", f.State, f.Operator, f.AcknowledgedBy)
	case n.Ledger.Held && (n.State != Fenced || !f.Late):
		return fmt.Errorf("is %v and may not log in, with nothing that could still cut it off", n.State)
	case !n.Ledger.Held && (n.Ledger.BlockedUntil != 0 || n.Ledger.Waits != 0):
		return fmt.Errorf("may log in, but its login is blocked until %d", n.Ledger.BlockedUntil)
	}

	if !n.Pin.isValid() {
		return fmt.Errorf("has the pin %+v", n.Pin)
	}
	if n.Awaited && n.State != LoggedIn && n.State != Expired {
		return fmt.Errorf("is %v and awaited", n.State)
	}
	return n.Ledger.check(n)
}

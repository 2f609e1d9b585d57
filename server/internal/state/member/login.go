package member

import (
	"slices"

	"lock_gulmd/proto/names"
	"lock_gulmd/server/internal/state/reason"
)

// LoginRequest starts a session.
type LoginRequest struct {
	Node    string
	BootID  string
	LoginID LoginID
	Process string
	// Expiry is what the session is told of the expiry time, milliseconds.
	Expiry int64
	// Watchdog is as in Session.
	Watchdog names.Watchdog
	// WatchdogUse says what Watchdog means for a session that exists.
	WatchdogUse WatchdogUse
	// EndsWithdrawal is the Session.Withdrawal that the login ends, 0 for none.
	EndsWithdrawal uint64
	Flags          SessionFlags
	// Replaces is the incarnation that a refused login was told is still logged in; see
	// Rebooted.
	Replaces uint64
	// Hardware describes the machine; see SameMachine.
	Hardware string
	// Program is as in Session.
	Program Program
	// Job is as in Session.
	Job JobWait
	// Number says which number the node has.
	Number Numbering
}

// Numbering is what the configuration says about the number of a node.
type Numbering struct {
	// Own is the node's number, 0 for a new one that no node has had.
	Own uint32
	// Greatest is the greatest number that the configuration gives to a node. New ones are greater.
	Greatest uint32
}

// numberOf returns the number for a node, false if it has another one, or another node has that one.
func (r *Registry) numberOf(node string, want Numbering) (uint32, bool) {
	greatest := max(want.Greatest, r.forgotten.Number)
	for i := range r.nodes {
		n := &r.nodes[i]
		if n.Name == node {
			return n.Number, want.Own == 0 || want.Own == n.Number
		}
		if want.Own == n.Number {
			return 0, false
		}
		greatest = max(greatest, n.Number)
	}
	if want.Own != 0 {
		return want.Own, true
	}
	return greatest + 1, true
}

// Login starts a session and, if the node was not logged in, its next incarnation. A repeated
// LoginID of the same boot gets the session that it has, with the longer of both expiry times and
// the watchdog that its WatchdogUse says: a process arms its watchdog after it has logged in. There may be maxSessions, 0 for no limit;
// the last quarter of them is for nodes that have less than their Share.
//
// Refused with Invalid, MaxSessions, NodeShare, NotFenced (the node is expired and its fence pending), Unsettled
// (the node is fenced, but an abandoned fence attempt may still take effect), FenceLied (the
// fence reported that the node lost its power, but its boot ID is the same), StaleIncarnation
// (another boot of the node, or another machine with its name, is logged in and must expire
// first), NoSession (the node daemon of the program is not logged in, the login is barred, or the session whose watchdog is
// to be replaced has ended) or NodeNumber.
func (r *Registry) Login(req LoginRequest, index uint64, stamp int64, maxSessions uint64) (Session, reason.Reason) {
	return r.LoginIfRoom(req, index, stamp, r.CheckRoom(req.Node, maxSessions))
}

// LoginIfRoom is Login for a caller that knows the limit: a new session is refused with noRoom, unless that is None.
func (r *Registry) LoginIfRoom(req LoginRequest, index uint64, stamp int64, noRoom reason.Reason) (Session, reason.Reason) {
	if !req.valid() || req.Flags.Has(LaterRelease) && r.migrated == 0 {
		return Session{}, reason.Invalid
	}
	if n := r.node(req.Node); n != nil && n.State == LoggedIn && n.BootID == req.BootID {
		if OtherMachine(n.Hardware, req.Hardware) {
			return Session{}, reason.StaleIncarnation
		}
		if s := r.FirstSession(n.Name, func(s *Session) bool { return s.LoginID == req.LoginID }); s != nil {
			n.Seen, s.Expiry = index, max(s.Expiry, req.Expiry)
			r.updateWatchdog(s, &req, index)
			return *s, reason.None
		}
	}

	if !r.hasDaemon(&req) || req.WatchdogUse >= WatchdogAlways { // its process may have logged out and disarmed the watchdog
		return Session{}, reason.NoSession
	}
	if r.isBarred(&req) {
		return Session{}, reason.NoSession
	}
	if noRoom != reason.None {
		return Session{}, noRoom
	}
	number, ok := r.numberOf(req.Node, req.Number)
	if !ok {
		return Session{}, reason.NodeNumber
	}
	i, known := r.findNode(req.Node)
	if !known {
		r.nodes = slices.Insert(r.nodes, i, Node{Name: req.Node, Number: number, Incarnation: r.forgotten.Incarnation})
	}
	n := &r.nodes[i]
	if why := n.returned(&req); why != reason.None {
		return Session{}, why
	}
	switch {
	case n.State == Expired:
		return Session{}, reason.NotFenced
	case n.Ledger.Held:
		return Session{}, reason.Unsettled
	case n.State == LoggedIn && n.BootID != req.BootID:
		return Session{}, reason.StaleIncarnation
	case n.State != LoggedIn:
		n.noteReboot(&req)
		n.Incarnation++
		n.BootID, n.Hardware = req.BootID, req.Hardware
		n.enter(LoggedIn, stamp)
	}
	n.Seen = index
	return r.addSession(n, &req, stamp), reason.None
}

// RaiseExpiry gives the live sessions of a node the longer of their own expiry time and this one, as a repeated login would.
func (r *Registry) RaiseExpiry(node string, expiry int64) {
	for s := range r.SessionsOf(node) {
		if !s.Expired && !s.Flags.Has(Server) {
			s.Expiry = max(s.Expiry, expiry)
		}
	}
}

// addSession adds the session of a login that is accepted.
func (r *Registry) addSession(n *Node, req *LoginRequest, stamp int64) Session {
	n.learnHardware(req.Hardware)
	r.lastSession++
	s := Session{
		Number: r.lastSession, Node: n.Name, Incarnation: n.Incarnation,
		LoginID: req.LoginID, Process: req.Process, Expiry: req.Expiry,
		Flags: req.Flags, Since: stamp, Program: req.Program, Job: req.Job,
	}
	r.noteWatchdog(&s, req)
	r.sessions = append(r.sessions, s)
	r.byNode.Add(s.Node, s.Number)
	return s
}

// CheckRoom refuses another session of a node if there are too many.
func (r *Registry) CheckRoom(node string, maxSessions uint64) reason.Reason {
	switch live := uint64(len(r.sessions)); {
	case maxSessions == 0:
	case live >= maxSessions:
		return reason.MaxSessions
	case LastQuarter(live, maxSessions) && uint64(len(r.byNode.Of(node))) >= r.Share(maxSessions):
		return reason.NodeShare
	}
	return reason.None
}

// Share is an equal share of limit among the nodes that are logged in, but at most half.
func (r *Registry) Share(limit uint64) uint64 {
	live := uint64(0)
	for i := range r.nodes {
		if r.nodes[i].State == LoggedIn {
			live++
		}
	}
	return limit / max(2, live)
}

// LastQuarter reports whether at least three quarters of limit are used.
func LastQuarter(used, limit uint64) bool { return used >= limit-limit/4 }

// SkipSessions leaves out the session numbers up to last, which may have been given in entries that
// are lost.
func (r *Registry) SkipSessions(last uint64) { r.lastSession = max(r.lastSession, last) }

func (req *LoginRequest) valid() bool {
	within := func(text string, shortest, longest int) bool { return len(text) >= shortest && len(text) <= longest }
	texts := within(req.Node, 1, MaxNodeName) && within(req.BootID, 1, MaxBootID) && within(req.Process, 0, MaxProcess) &&
		within(req.Hardware, 0, MaxHardware)
	watchdog := isValidWatchdog(req.Watchdog) && req.WatchdogUse <= WatchdogPaused
	login := req.LoginID != LoginID{} && req.Flags.Has(Server) == (req.LoginID == ServerLogin())
	return texts && watchdog && login && req.Flags&^allFlags == 0 && req.Program.valid() && req.Job <= JobWaitUnlimited
}

// Logout ends a session cleanly, and with the last one the node is logged out.
// Refused with NoSession, NodeExpired if the node failed, or InUse for a node daemon that has
// programs: without it nothing would prove that their machine is alive.
func (r *Registry) Logout(number uint64, stamp int64) reason.Reason {
	i, ok := r.findSession(number)
	if !ok {
		return reason.NoSession
	}
	s := r.sessions[i]
	if s.Expired {
		return reason.NodeExpired
	}
	if len(r.Programs(number)) > 0 {
		return reason.InUse
	}

	r.sessions = slices.Delete(r.sessions, i, i+1)
	r.byNode.Remove(s.Node, number)
	if len(r.byNode.Of(s.Node)) == 0 {
		r.node(s.Node).enter(LoggedOut, stamp)
	}
	return reason.None
}

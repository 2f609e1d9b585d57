package member

import "lock_gulmd/server/internal/state/reason"

// SessionFlags say which kind of service has logged in. The numbers stand in the log and in
// snapshots. Without flags the silence of the service fails its node.
type SessionFlags uint8

// The flags.
const (
	// Unimportant: its silence ends this session only, unless it has locks that need a
	// fence.
	Unimportant SessionFlags = 1 << iota
	// Locked: the servers may not be shut down below quorum while it is logged in.
	Locked
	// Container: the boot ID is that of its host and does not show a reboot.
	Container
	// Server: the node's lock server. It sends no heartbeats; the master judges it by the
	// replicated log.
	Server
	// Unfenced: the machine has no fence device, and may only join lockspaces with leases.
	Unfenced
	// LaterRelease: its login shows that it is no client of the release from which the cluster was migrated. Set only
	// in such a cluster, and so never below level 2.
	LaterRelease

	allFlags = Unimportant | Locked | Container | Server | Unfenced | LaterRelease
)

// ServerLogin returns the login ID of every lock server's session.
func ServerLogin() LoginID { return LoginID([]byte("lock_gulmd/serve")) }

// Has reports whether all of the given flags are set.
func (f SessionFlags) Has(flags SessionFlags) bool { return f&flags == flags }

// IsLiveClient reports whether a session is not expired, and not that of a lock server.
func (s *Session) IsLiveClient() bool { return !s.Flags.Has(Server) && !s.Expired }

// Rebooted returns the incarnation that a login proves to be gone, because the machine has
// booted since. The login names the incarnation, which it can only know from a refusal, so it
// is newer. It must have another boot ID and come from the same machine, and neither of both
// may be a container, whose boot ID is its host's.
func (r *Registry) Rebooted(req LoginRequest) (NodeID, bool) {
	n := r.node(req.Node)
	switch {
	case !req.valid(), req.Replaces == 0, req.Flags.Has(Container):
		return NodeID{}, false
	case n == nil, n.State != LoggedIn && n.State != Expired, n.Incarnation != req.Replaces, n.BootID == req.BootID:
		return NodeID{}, false
	case !r.RebootProves(n.Name), !SameMachine(n.Hardware, req.Hardware) && !r.isMigrated(n.Name):
		return NodeID{}, false
	}
	return NodeID{n.Name, n.Incarnation}, true
}

// RebootProves reports whether a login with a new boot ID can prove that a node's present
// incarnation has ended: something of its hardware is known or it was migrated, and none of its processes runs in a
// container.
func (r *Registry) RebootProves(node string) bool {
	n := r.node(node)
	return n != nil && (n.Hardware != "" || r.isMigrated(node)) &&
		r.FirstSession(node, func(s *Session) bool { return s.Flags.Has(Container) }) == nil
}

// returned refuses a login with the boot ID of an incarnation whose fence reported that the
// machine lost its power: a machine that boots again has another one.
func (n *Node) returned(req *LoginRequest) reason.Reason {
	if n.State == Fenced && n.Fence.Power && n.BootID == req.BootID && !req.Flags.Has(Container) {
		return reason.FenceLied
	}
	return reason.None
}

// HasRebooted reports whether a login shows that the machine of a node has booted since: it comes
// from the same machine and from no container, with another boot ID.
func (n *Node) HasRebooted(req *LoginRequest) bool {
	return n.BootID != req.BootID && !req.Flags.Has(Container) && SameMachine(n.Hardware, req.Hardware)
}

// noteReboot records that the machine has booted since its latest fence, if the login of a later
// incarnation shows that: then it may get its access to the storage back. Another machine with
// the same name shows nothing, nor does a container, which has the boot ID of its host.
func (n *Node) noteReboot(req *LoginRequest) {
	f := &n.Fence
	if f.State != FenceNone && f.BootID != req.BootID && !req.Flags.Has(Container) && SameMachine(f.Hardware, req.Hardware) {
		f.Rebooted = true
	}
}

// NotePower records that the fence of an incarnation succeeded because the machine lost its
// power.
func (r *Registry) NotePower(l NodeID) {
	if n := r.node(l.Node); n != nil && n.State == Fenced && n.Incarnation == l.Incarnation {
		n.Fence.Power = true
	}
}

// NoteSilence records at which clock of the state an expired incarnation gave its last sign of
// life.
func (r *Registry) NoteSilence(l NodeID, heard int64) {
	if n := r.pending(l); n != nil {
		n.Fence.Heard = heard
	}
}

// NoteOperator records the operator who expired an incarnation by force.
func (r *Registry) NoteOperator(l NodeID, operator string) {
	if n := r.pending(l); n != nil {
		n.Fence.Operator = clip(operator)
	}
}

// NoteAlive records whether an incarnation gave signs of life until it was expired.
func (r *Registry) NoteAlive(l NodeID, alive bool) {
	if n := r.pending(l); n != nil {
		n.Fence.Alive = alive
	}
}

// ServerSession returns the session of a node's lock server, false if there is
// none.
func (r *Registry) ServerSession(node string) (Session, bool) {
	s := r.FirstSession(node, func(s *Session) bool { return s.Flags.Has(Server) })
	if s == nil {
		return Session{}, false
	}
	return *s, true
}

// NoteLie records that a node has come back whose fence reported that its power was cut, and reports
// false if that is known.
func (r *Registry) NoteLie(node string) bool {
	n := r.node(node)
	if n == nil || n.Fence.Lied {
		return false
	}
	n.Fence.Lied = true
	return true
}

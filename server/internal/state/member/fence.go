package member

import (
	"slices"

	"lock_gulmd/server/internal/state/reason"
)

// FenceState is how far a fence has come. The numbers stand in snapshots.
type FenceState uint8

// The states, as in gulm.v1.FenceState.
const (
	FenceNone FenceState = iota
	// FenceWanted: the node is expired and its locks are expired.
	FenceWanted
	// FenceSucceeded: an agent has proved that the node cannot write.
	FenceSucceeded
	// FenceAcknowledged: an operator has acknowledged that the node is gone.
	FenceAcknowledged
	// FenceLeaseEnded: the leases of all lockspaces that the node had joined have ended.
	// Nothing is proved; nothing waited for a proof.
	FenceLeaseEnded
)

// Limits of the ledger.
const (
	// MaxAttempts is how many of the newest attempts a fence keeps.
	MaxAttempts = 16
	// MaxText bounds each text of an attempt, in bytes.
	MaxText = 1024
)

// Fence is one entry of the ledger: one incarnation of one node.
type Fence struct {
	Incarnation uint64
	State       FenceState
	// Reason says why the node was expired.
	Reason string
	// Wanted and Settled are when it began and ended.
	Wanted, Settled int64
	// Rounds counts how often the methods were tried from the first one on.
	Rounds uint32
	// Attempts are the newest ones, oldest first.
	Attempts []Attempt
	// By is "method/device" of the proof, or the operator who acknowledged, or the
	// longest lease.
	By string
	// Power: the proof is that the machine lost its power.
	Power bool
	// Operator is who expired the node by force, empty if it was silent.
	Operator string
	// Alive: the node gave signs of life until it was expired.
	Alive bool
	// AcknowledgedBy is the operator who acknowledged the failure after the fence had succeeded,
	// empty for none.
	AcknowledgedBy string
	// Late is true if something that an attempt asked a device for may still be
	// done, and Cut if not even the end of its agent is known.
	Late, Cut bool
	// Heard is at which clock of the state the node gave its last sign of life.
	Heard int64
	// Rebooted is true once the machine has logged in with another boot ID after the fence.
	Rebooted bool
	// Lied is true once the machine has tried to log in with the same boot ID after a fence that
	// reported that its power was cut.
	Lied bool
	// BootID and Hardware are those of the incarnation that failed.
	BootID, Hardware string
	// LeasesOnly: the node fell silent with nothing but leases, so no agent fences it. Never set below level 4.
	LeasesOnly bool
	// Revocable: its sessions still have their locks, and its return ends the expiry. Set only with LeasesOnly and FenceWanted.
	Revocable bool
	// Required: agents fence the node whatever it is known to hold, since lost log entries may have granted it more. Never set
	// with LeasesOnly, or below level 5.
	Required bool
}

// Attempt is one run of one agent.
type Attempt struct {
	Method, Device string
	// Agent is the agent's name, a space and the action, such as "fence_ipmilan off". fence.AgentText writes it, and
	// fence.ActionOf reads it.
	Agent           string
	Outcome, Output string
	// Start is unix milliseconds, Duration milliseconds.
	Start, Duration int64
	// Open is true from the start of an agent to the report of its end.
	Open bool
	// Late is true if what it asked the device for may still be done.
	Late bool
}

// NodeID names one incarnation of a node.
type NodeID struct {
	Node        string
	Incarnation uint64
}

// Expire marks a logged-in incarnation and its sessions as expired, and requests its fence. It
// returns the sessions. seen is the log index of the newest sign of life that the
// master knew of. Refused with UnknownNode, StaleIncarnation, WrongState, or Alive if the node
// took part in a later command.
func (r *Registry) Expire(l NodeID, seen uint64, why string, stamp int64) ([]uint64, reason.Reason) {
	n := r.node(l.Node)
	switch {
	case n == nil:
		return nil, reason.UnknownNode
	case n.Incarnation != l.Incarnation:
		return nil, reason.StaleIncarnation
	case n.State != LoggedIn:
		return nil, reason.WrongState
	case n.Seen > seen:
		return nil, reason.Alive
	}

	n.enter(Expired, stamp)
	n.Ledger.keep(n.Fence)
	n.Fence = Fence{
		Incarnation: n.Incarnation, State: FenceWanted, Reason: clip(why), Wanted: stamp, BootID: n.BootID, Hardware: n.Hardware,
	}

	expired := r.sessionsOf(n.Name)
	for _, number := range expired {
		r.session(number).Expired = true
	}
	return expired, reason.None
}

// BeginFence records that the node's fence methods are tried from the first one on. Refused
// with NotPending.
func (r *Registry) BeginFence(l NodeID) reason.Reason {
	n := r.pending(l)
	if n == nil {
		return reason.NotPending
	}
	if n.Fence.Rounds == 0 {
		// Not at the expiry: a reboot may end this fence before it has touched a feed that is still off.
		n.Ledger.PowerOn.cancel()
	}
	n.Fence.cut()
	n.Fence.Rounds++
	return reason.None
}

// SettleFence ends a pending fence as proved, acknowledged or not needed. It removes the
// sessions of the incarnation and returns them, so that their locks can be released. The node
// may log in again, unless an abandoned fence attempt may still take effect: then its login is
// blocked until Release. Refused with NotPending.
func (r *Registry) SettleFence(l NodeID, as FenceState, by string, stamp int64) ([]uint64, reason.Reason) {
	n := r.pending(l)
	if n == nil {
		return nil, reason.NotPending
	}

	n.Fence.cut()
	n.Fence.State = as
	n.Fence.By = clip(by)
	n.Fence.Settled = stamp
	if as != FenceSucceeded {
		n.Ledger.PowerOn.cancel()
	}
	n.Ledger.unblock()
	n.Ledger.Held = n.Fence.Late
	n.enter(Fenced, stamp)

	ended := r.sessionsOf(n.Name)
	r.sessions = slices.DeleteFunc(r.sessions, func(s Session) bool { return s.Node == n.Name })
	for _, number := range ended {
		r.byNode.Remove(n.Name, number)
	}
	return ended, reason.None
}

// Pending returns the incarnations whose fence is pending, by node name.
func (r *Registry) Pending() []NodeID {
	var ids []NodeID
	for _, n := range r.nodes {
		if n.State == Expired {
			ids = append(ids, NodeID{n.Name, n.Incarnation})
		}
	}
	return ids
}

// pending returns the node of an incarnation whose fence is pending, nil for any other.
func (r *Registry) pending(l NodeID) *Node {
	n := r.node(l.Node)
	if n == nil || n.State != Expired || n.Incarnation != l.Incarnation {
		return nil
	}
	return n
}

// Clip cuts a text to MaxText bytes and keeps its end, as for the texts of the ledger.
func Clip(s string) string { return clip(s) }

// clip cuts a text to MaxText bytes. It keeps the end, where agents report what went wrong, and
// whole characters, since snapshots hold valid UTF-8 only.
func clip(s string) string {
	if len(s) <= MaxText {
		return s
	}
	s = s[len(s)-MaxText:]
	for len(s) > 0 && s[0]&0xc0 == 0x80 {
		s = s[1:]
	}
	return s
}

// settled reports whether a fence has ended without an operator's acknowledgement.
func (s FenceState) settled() bool { return s == FenceSucceeded || s == FenceLeaseEnded }

// NoteAcknowledgement records the operator who acknowledged the failure after its fence had ended. Refused
// with NotPending if that is not the node's latest fence.
func (r *Registry) NoteAcknowledgement(l NodeID, operator string) reason.Reason {
	n := r.node(l.Node)
	if n == nil || !n.Fence.State.settled() || n.Fence.Incarnation != l.Incarnation {
		return reason.NotPending
	}
	n.Fence.AcknowledgedBy = clip(operator)
	return reason.None
}

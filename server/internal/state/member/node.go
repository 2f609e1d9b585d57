package member

import (
	"iter"
	"slices"
	"strings"

	"lock_gulmd/proto/names"
	"lock_gulmd/server/internal/state/record"
	"lock_gulmd/server/internal/state/slab"
)

// State is the state of a node. The numbers stand in snapshots.
type State uint8

// The states, as in gulm.v1.NodeState.
const (
	LoggedOut State = iota
	LoggedIn
	Expired
	Fenced
)

// stateNames are the names for display.
var stateNames = [...]string{"logged out", "logged in", "expired", "fenced"}

// String returns the name for display.
func (s State) String() string {
	if int(s) >= len(stateNames) {
		return "unknown"
	}
	return stateNames[s]
}

// Limits of texts, in bytes.
const (
	MaxNodeName = 64
	MaxBootID   = 64
	MaxProcess  = 64
	MaxHardware = 1024
)

// MaxWatchdog bounds Session.Watchdog.ResetMs, milliseconds.
const MaxWatchdog = 24 * 3600 * 1000

// Node is one machine that has logged in at least once.
type Node struct {
	Name  string
	State State
	// Number is the node's own, from 1. It never changes, and no other node gets it.
	Number uint32
	// Incarnation is the number of the present or last incarnation, from 1.
	Incarnation uint64
	// BootID is the node's boot ID in that incarnation.
	BootID string
	// Hardware describes the machine of that incarnation; see SameMachine.
	Hardware string
	// Since is when the state began.
	Since int64
	// Seen is the log index of the last command in which the node took part.
	Seen uint64
	// Fence is the node's pending or latest fence.
	Fence Fence
	// Ledger has its earlier fences and its outlets.
	Ledger Ledger
	// Awaited: the whole cluster has started since the node was logged in or expired, and it
	// has time to come back. Any change of its state ends that.
	Awaited bool
	// Departure outlasts later logins. It is NoDeparture below level 3.
	Departure Departure
	// DaemonDeparture is the same for the node daemon alone. It is NoDeparture below level 6.
	DaemonDeparture Departure
	// Pin outlasts incarnations, too.
	Pin Pin
}

// LoginID is chosen by a process to name its session before it has a number.
type LoginID [16]byte

// Session is one logged-in process.
type Session struct {
	Number      uint64
	Node        string
	Incarnation uint64
	// LoginID is the text "forgotten client" if the session only stands for a login that may be lost; see State.LoginPresumed.
	LoginID LoginID
	Process string
	// Expiry is the silence, in milliseconds, after which the session was told
	// that its node may be expired; it must never become shorter.
	Expiry int64
	// Watchdog is what the process has promised: the machine is reset at the latest Expiry + Watchdog.ResetMs after the last sign
	// of life. See WatchdogUse.
	Watchdog names.Watchdog
	// FeedsIdle: the machine is not reset while this node daemon holds nothing. Never set without Watchdog.
	FeedsIdle bool
	// Withdrawal is the log index at which the process last withdrew its watchdog for a pause of fencing, 0 if it has
	// renewed it since. Never set with Watchdog, or below level 4.
	Withdrawal uint64
	// KeepsFeeding: the process has said in this pause that it feeds its watchdog without acknowledgements. It is for display, and never
	// set without Withdrawal.
	KeepsFeeding bool
	// Job is set if the session runs a job under its first lock. Never set below level 4.
	Job JobWait
	// Expired is true once the node expired.
	Expired bool
	// Flags say what the service is.
	Flags SessionFlags
	// Since is when it logged in.
	Since int64
	// Program is set if the node daemon has logged it in.
	Program Program
	// Barred are the newest logins of BarLogin, if this is a node daemon. The list is replaced, never changed. Empty below level 5.
	Barred []LoginID
	// Announcement is never set below level 6.
	Announcement Announcement
}

// Registry knows all nodes and sessions. The zero value is empty and ready.
type Registry struct {
	nodes       []Node              // by name
	sessions    []Session           // by number
	byNode      slab.Groups[uint64] // the numbers of all sessions
	lastSession uint64
	forgotten   Forgotten
	migrated    uint64 // see Migrated
}

// Forgotten has the greatest numbers that nodes had whose records are gone. They are not given
// out again, so that nothing late can be taken for another node's.
type Forgotten struct {
	Incarnation uint64
	Number      uint32
}

// Fields lists the numbers.
func (f *Forgotten) Fields(c *record.Coder) {
	record.Uint(c, 1, &f.Incarnation)
	record.Uint(c, 2, &f.Number)
}

// Forget removes the record of a node that is logged out or fenced, and may log in. It reports
// false for any other; an unknown node is forgotten already.
func (r *Registry) Forget(name string) bool {
	i, known := r.findNode(name)
	if !known {
		return true
	}
	n := &r.nodes[i]
	if n.State != LoggedOut && n.State != Fenced || n.Ledger.Held {
		return false
	}
	r.forgotten.Incarnation = max(r.forgotten.Incarnation, n.Incarnation)
	r.forgotten.Number = max(r.forgotten.Number, n.Number)
	r.nodes = slices.Delete(r.nodes, i, i+1)
	return true
}

// Forgotten returns the greatest numbers of forgotten nodes.
func (r *Registry) Forgotten() Forgotten { return r.forgotten }

// RestoreForgotten is Restore for those numbers.
func (r *Registry) RestoreForgotten(f Forgotten) { r.forgotten = f }

// Clone returns an independent copy.
func (r *Registry) Clone() Registry {
	c := *r
	c.nodes, c.sessions, c.byNode = slices.Clone(r.nodes), slices.Clone(r.sessions), r.byNode.Clone()
	for i := range c.nodes {
		c.nodes[i].Fence.Attempts = slices.Clone(c.nodes[i].Fence.Attempts)
		c.nodes[i].Ledger = c.nodes[i].Ledger.clone()
	}
	return c
}

// Nodes returns all nodes by name. The result is for reading only, until the
// next change.
func (r *Registry) Nodes() []Node { return r.nodes }

// Sessions returns all sessions by number, for reading only, until the next
// change.
func (r *Registry) Sessions() []Session { return r.sessions }

// LastSession returns the highest session number given out.
func (r *Registry) LastSession() uint64 { return r.lastSession }

// Node returns a node by name.
func (r *Registry) Node(name string) (Node, bool) {
	if n := r.node(name); n != nil {
		return *n, true
	}
	return Node{}, false
}

// Session returns a session by number.
func (r *Registry) Session(number uint64) (Session, bool) {
	if s := r.session(number); s != nil {
		return *s, true
	}
	return Session{}, false
}

// SawNode records that a node took part in the command at a log index.
func (r *Registry) SawNode(name string, index uint64) {
	if n := r.node(name); n != nil {
		n.Seen = index
	}
}

func (r *Registry) findNode(name string) (int, bool) {
	return slices.BinarySearchFunc(r.nodes, name, func(n Node, name string) int { return strings.Compare(n.Name, name) })
}

func (r *Registry) node(name string) *Node {
	if i, ok := r.findNode(name); ok {
		return &r.nodes[i]
	}
	return nil
}

// findSession is a binary search by hand: the library's copies a session at every step.
func (r *Registry) findSession(number uint64) (int, bool) {
	low, high := 0, len(r.sessions)
	for low < high {
		if mid := (low + high) / 2; r.sessions[mid].Number < number {
			low = mid + 1
		} else {
			high = mid
		}
	}
	return low, low < len(r.sessions) && r.sessions[low].Number == number
}

func (r *Registry) session(number uint64) *Session {
	if i, ok := r.findSession(number); ok {
		return &r.sessions[i]
	}
	return nil
}

// sessionsOf returns the numbers of a node's sessions, ascending. The caller owns them.
func (r *Registry) sessionsOf(node string) []uint64 { return slices.Clone(r.byNode.Of(node)) }

// SessionsOf yields the sessions of a node by number, for reading only, until the next change.
func (r *Registry) SessionsOf(node string) iter.Seq[*Session] {
	return func(yield func(*Session) bool) {
		for _, number := range r.byNode.Of(node) {
			if !yield(r.session(number)) {
				return
			}
		}
	}
}

// FirstSession returns the first of SessionsOf that matches, nil if none does.
func (r *Registry) FirstSession(node string, match func(*Session) bool) *Session {
	for s := range r.SessionsOf(node) {
		if match(s) {
			return s
		}
	}
	return nil
}

func (n *Node) enter(s State, stamp int64) { n.State, n.Since, n.Awaited = s, stamp, false }

// AwaitReturn marks the nodes that are logged in or expired as awaited, and reports whether
// there are any.
func (r *Registry) AwaitReturn() (any bool) {
	for i := range r.nodes {
		n := &r.nodes[i]
		n.Awaited = n.State == LoggedIn || n.State == Expired
		any = any || n.Awaited
	}
	return any
}

// StopAwaiting ends the time that nodes had to come back.
func (r *Registry) StopAwaiting() {
	for i := range r.nodes {
		r.nodes[i].Awaited = false
	}
}

package member

import (
	"fmt"
	"slices"
	"strings"

	"lock_gulmd/server/internal/state/reason"
)

// Limits of what is kept of a node's past.
const (
	// MaxPast is how many earlier fences of a node are kept.
	MaxPast = 8
	// MaxPastAttempts is how many of the newest attempts an earlier fence keeps.
	MaxPastAttempts = 4
	// MaxOutlets bounds the outlets of a node of which reports are kept.
	MaxOutlets = 32
	// MaxManual is how many of the newest fences by hand are kept.
	MaxManual = 8
)

// OutcomeCut is the outcome of an attempt whose end was not reported: the master
// that had begun it is not master any more, or an operator acknowledged the node.
const OutcomeCut = "cut off"

// Ledger is what is known of the fencing of a node beside its pending or latest
// fence. The slices are nil if empty.
type Ledger struct {
	// Past are earlier fences, oldest first.
	Past []Fence
	// Outlets are what the node's fence devices said, by device and print. Some are no outlets; see Outlet.
	Outlets []Outlet
	// Manual are fences by hand, oldest first.
	Manual []ManualFence
	// Held is true while the node is fenced but may not log in: an attempt that
	// had been given up may still cut it off.
	Held bool
	// BlockedUntil is at which clock of the state the login is no longer blocked, unless the
	// fence devices give no answer; 0 while no master has counted yet. Waits is how often
	// a master began to count for this incarnation.
	BlockedUntil int64
	Waits        uint32
	// PowerOn is what fences have left to do.
	PowerOn PowerOn
}

// Outlet is what a fence device last said of the node's power. The ledger also keeps a Finding and an SBDOutlet in this
// form, so a reader selects the outlets that the configuration has.
type Outlet struct {
	// Device, Plug and Print name the outlet; see fence.Outlet. If Print is "found/on" or "found/off", Plug is an
	// incarnation (Finding.IsOf). If it ends in "/sbd", Plug is a session (Ledger.SBDSession).
	Device, Plug, Print string
	// Power is the last answer, "on" and "off" among others, and Stamp when it
	// came.
	Power string
	Stamp int64
	// On is true once it has said on for the node.
	On bool
	// Wrong is true while it said off for the living node.
	Wrong bool
	// Reason says why it gave no answer.
	Reason string
	// Cut is true while the node has no access by the outlet since a fence has cut it.
	Cut bool
}

// ManualFence is a fence that an operator ran by hand. It proves nothing to the
// servers: the operator's word is an acknowledgement.
type ManualFence struct {
	Operator string
	Stamp    int64
	// Incarnation is the node's incarnation at that time.
	Incarnation uint64
	// Fenced is whether a method succeeded, and By which, "method/device".
	Fenced   bool
	By       string
	Attempts []Attempt
}

// Answers of outlets, as in package fence. Only on and off decide something.
const (
	powerOn      = "on"
	powerOff     = "off"
	powerAnswers = "answers"
)

func (l Ledger) clone() Ledger {
	l.Past = slices.Clone(l.Past)
	for i := range l.Past {
		l.Past[i].Attempts = slices.Clone(l.Past[i].Attempts)
	}
	l.Outlets = slices.Clone(l.Outlets)
	l.PowerOn.Owed = slices.Clone(l.PowerOn.Owed)
	l.Manual = slices.Clone(l.Manual)
	for i := range l.Manual {
		l.Manual[i].Attempts = slices.Clone(l.Manual[i].Attempts)
	}
	return l
}

// keep adds a fence that is over to the past.
func (l *Ledger) keep(f Fence) {
	if f.State == FenceNone {
		return
	}
	f.BootID, f.Hardware = "", "" // no reboot is compared with it any more
	f.Attempts = newest(slices.Clone(f.Attempts), MaxPastAttempts)
	l.Past = newest(append(l.Past, f), MaxPast)
}

// newest returns the last n, with the others given up.
func newest[T any](list []T, n int) []T {
	if len(list) > n {
		return slices.Delete(list, 0, len(list)-n)
	}
	return list
}

func (a Attempt) clipped() Attempt {
	a.Method, a.Device, a.Agent = clip(a.Method), clip(a.Device), clip(a.Agent)
	a.Outcome, a.Output = clip(a.Outcome), clip(a.Output)
	return a
}

// add adds an attempt as the newest.
func (f *Fence) add(a Attempt) { f.Attempts = newest(append(f.Attempts, a.clipped()), MaxAttempts) }

// cut ends an attempt whose end was not reported. What its agent had asked the
// device for may still be done, and the agent itself may run.
func (f *Fence) cut() {
	for i := range f.Attempts {
		if a := &f.Attempts[i]; a.Open {
			a.Open, a.Late, a.Outcome = false, true, OutcomeCut
			f.Late, f.Cut = true, true
		}
	}
}

// StartAttempt notes that an agent that may cut the node off is about to be
// started, so that it is known of if its end is never reported. Refused with
// NotPending.
func (r *Registry) StartAttempt(l NodeID, a Attempt) reason.Reason {
	n := r.pending(l)
	if n == nil {
		return reason.NotPending
	}
	n.Fence.cut()
	a.Open, a.Late, a.Outcome = true, false, ""
	n.Fence.add(a)
	return reason.None
}

// NoteAttempt notes the end of an attempt at a pending fence: of the one that was
// started, or of one that needs no start. Refused with NotPending.
func (r *Registry) NoteAttempt(l NodeID, a Attempt) reason.Reason {
	n := r.pending(l)
	if n == nil {
		return reason.NotPending
	}
	f := &n.Fence
	a = a.clipped()
	a.Open = false
	f.Late = f.Late || a.Late
	if k := len(f.Attempts) - 1; k >= 0 && f.Attempts[k].Open && f.Attempts[k].same(&a) {
		f.Attempts[k] = a
		return reason.None
	}
	f.add(a)
	return reason.None
}

// CorrectAttempt replaces an attempt whose end was not reported in time, and lets a fenced
// incarnation log in if nothing is left that could still cut it off. Refused with NotPending if
// there is no such attempt.
func (r *Registry) CorrectAttempt(l NodeID, a Attempt) reason.Reason {
	n := r.node(l.Node)
	if n == nil || n.Fence.Incarnation != l.Incarnation {
		return reason.NotPending
	}
	f := &n.Fence
	a = a.clipped()
	a.Open = false
	i := slices.IndexFunc(f.Attempts, func(b Attempt) bool { return b.Outcome == OutcomeCut && b.same(&a) && b.Start == a.Start })
	if i < 0 {
		return reason.NotPending
	}
	f.Attempts[i] = a

	if len(f.Attempts) < MaxAttempts { // else an attempt that is no longer listed may be late
		f.Late = slices.ContainsFunc(f.Attempts, func(a Attempt) bool { return a.Late })
		f.Cut = slices.ContainsFunc(f.Attempts, func(a Attempt) bool { return a.Outcome == OutcomeCut })
	}
	if !f.Late {
		n.Ledger.unblock()
	}
	return reason.None
}

// same tells whether two attempts are the start and the end of one.
func (a *Attempt) same(b *Attempt) bool {
	return a.Method == b.Method && a.Device == b.Device && a.Agent == b.Agent
}

// Release ends the hold of a fenced incarnation: what was given up cannot come any more.
// Refused with NotPending if the incarnation is not held.
func (r *Registry) Release(l NodeID) reason.Reason {
	n := r.node(l.Node)
	if n == nil || n.Incarnation != l.Incarnation || n.State != Fenced || !n.Ledger.Held {
		return reason.NotPending
	}
	n.Ledger.unblock()
	return reason.None
}

// unblock forgets why a fenced node could not log in.
func (l *Ledger) unblock() { l.Held, l.BlockedUntil, l.Waits = false, 0, 0 }

// BlockLogin begins a wait before a fenced incarnation may log in. Refused with NotPending if
// its login is not blocked.
func (r *Registry) BlockLogin(l NodeID, until int64) reason.Reason {
	n := r.node(l.Node)
	if n == nil || n.Incarnation != l.Incarnation || n.State != Fenced || !n.Ledger.Held {
		return reason.NotPending
	}
	n.Ledger.BlockedUntil = until
	n.Ledger.Waits++
	return reason.None
}

// Held returns the incarnations that are fenced but may not log in yet, by node name.
func (r *Registry) Held() []NodeID {
	var ids []NodeID
	for _, n := range r.nodes {
		if n.Ledger.Held {
			ids = append(ids, NodeID{n.Name, n.Incarnation})
		}
	}
	return ids
}

// SeeOutlets notes what the outlets of a node said. alive is the incarnation that
// gave a sign of life after they were asked, 0 for none: an outlet that says off
// while the node is up is not the node's. Refused with UnknownNode.
func (r *Registry) SeeOutlets(node string, alive uint64, said []Outlet) reason.Reason {
	n := r.node(node)
	if n == nil {
		return reason.UnknownNode
	}
	living := alive != 0 && alive == n.Incarnation && n.State == LoggedIn
	for _, o := range said {
		o.Device, o.Plug, o.Print = clip(o.Device), clip(o.Plug), clip(o.Print)
		o.Power, o.Reason = clip(o.Power), clip(o.Reason)
		n.Ledger.see(o, living)
	}
	return reason.None
}

func (l *Ledger) see(o Outlet, living bool) {
	i, known := slices.BinarySearchFunc(l.Outlets, o, compareOutlets)
	o.On, o.Wrong = false, false
	if known {
		o.On, o.Wrong = l.Outlets[i].On, l.Outlets[i].Wrong
		o.Cut = o.Cut || l.Outlets[i].Cut && o.Power != powerOn
	}
	switch {
	case o.Power == powerOn && (living || !o.Wrong):
		o.On, o.Wrong = true, false
	case o.Power == powerOff && living && !o.Cut && !l.PowerOn.owesBy(o.Device): // else it runs on another feed
		o.On, o.Wrong = false, true
	}
	if known {
		l.Outlets[i] = o
		return
	}
	l.Outlets = slices.Insert(l.Outlets, i, o)
	if len(l.Outlets) > MaxOutlets {
		l.forgetOldest()
	}
}

// CutOff reports whether a logged-in node has no access to its storage since a fence has cut
// it, and no operator has acknowledged yet that what was fenced has ended.
func (n *Node) CutOff() bool {
	cut := slices.ContainsFunc(n.Ledger.Outlets, func(o Outlet) bool { return o.Cut })
	return cut && n.State == LoggedIn && n.Fence.AcknowledgedBy == ""
}

func (l *Ledger) forgetOldest() {
	oldest := 0
	for i := range l.Outlets {
		if l.Outlets[i].Stamp < l.Outlets[oldest].Stamp {
			oldest = i
		}
	}
	l.Outlets = slices.Delete(l.Outlets, oldest, oldest+1)
}

func compareOutlets(a, b Outlet) int {
	if c := strings.Compare(a.Device, b.Device); c != 0 {
		return c
	}
	return strings.Compare(a.Print, b.Print)
}

// NoteManual notes a fence that an operator ran by hand. Refused with
// UnknownNode.
func (r *Registry) NoteManual(node string, m ManualFence) reason.Reason {
	n := r.node(node)
	if n == nil {
		return reason.UnknownNode
	}
	m.Operator, m.By, m.Incarnation = clip(m.Operator), clip(m.By), n.Incarnation
	attempts := m.Attempts[max(0, len(m.Attempts)-MaxPastAttempts):]
	m.Attempts = nil
	for _, a := range attempts {
		a.Open = false
		m.Attempts = append(m.Attempts, a.clipped())
	}
	n.Ledger.Manual = newest(append(n.Ledger.Manual, m), MaxManual)
	return reason.None
}

// check returns why a ledger cannot be that of n.
func (l *Ledger) check(n *Node) error {
	if len(l.Past) > MaxPast || len(l.Outlets) > MaxOutlets || len(l.Manual) > MaxManual {
		return fmt.Errorf("has %d earlier fences, %d outlets, %d fences by hand", len(l.Past), len(l.Outlets), len(l.Manual))
	}

	last := uint64(0)
	for i := range l.Past {
		f := &l.Past[i]
		over := f.State >= FenceSucceeded && f.State <= FenceLeaseEnded
		inOrder := f.Incarnation > last && f.Incarnation < n.Fence.Incarnation
		if !over || !inOrder || len(f.Attempts) > MaxPastAttempts {
			return fmt.Errorf("has an earlier fence of incarnation %d in state %d with %d attempts", f.Incarnation, f.State, len(f.Attempts))
		}
		last = f.Incarnation
	}

	for i := range l.Outlets {
		o := &l.Outlets[i]
		if i > 0 && compareOutlets(l.Outlets[i-1], *o) >= 0 || o.On && o.Wrong {
			return fmt.Errorf("has outlet %q of device %q twice, or both right and wrong", o.Plug, o.Device)
		}
	}

	for i := range l.Manual {
		if m := &l.Manual[i]; m.Incarnation > n.Incarnation || len(m.Attempts) > MaxPastAttempts {
			return fmt.Errorf("has a fence by hand of incarnation %d with %d attempts", m.Incarnation, len(m.Attempts))
		}
	}
	return nil
}

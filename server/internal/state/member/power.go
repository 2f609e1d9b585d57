package member

import (
	"slices"

	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/record"
)

// Feed names the steps of one fence method that switch a node on by one device; see fence.Feed.
type Feed struct{ Method, Device string }

// Fields lists the feed.
func (f *Feed) Fields(c *record.Coder) {
	record.String(c, 1, &f.Method)
	record.String(c, 2, &f.Device)
}

// PowerOn is what is left to do for a machine that a fence may have switched off. It needs level 2. Times are
// clocks of the state.
type PowerOn struct {
	// Owed are the feeds that have to be switched on, each once; nil if there are none.
	Owed []Feed
	// Incarnation is the one that the node had when the last of them was added.
	Incarnation uint64
	// NotBefore is until when an off of a fence by hand may take effect.
	NotBefore int64
	// Failure is why a feed could not be switched on, empty if none has failed.
	Failure string
	// Running is until when the on whose end is not reported may take effect, 0 if there is none. Late is the same
	// for all earlier ones. Both outlast Owed.
	Running, Late int64
}

// Fields lists the power-on.
func (p *PowerOn) Fields(c *record.Coder) {
	record.List(c, 1, &p.Owed)
	record.Uint(c, 2, &p.Incarnation)
	record.Int(c, 3, &p.NotBefore)
	record.String(c, 4, &p.Failure)
	record.Int(c, 5, &p.Running)
	record.Int(c, 6, &p.Late)
}

// Settles returns the clock from which on no on can take effect any more. No fence of the node starts before.
func (p *PowerOn) Settles() int64 { return max(p.Running, p.Late) }

// drop removes feeds, and with the last one what describes them.
func (p *PowerOn) drop(which func(Feed) bool) {
	if p.Owed = slices.DeleteFunc(slices.Clone(p.Owed), which); len(p.Owed) == 0 {
		p.cancel()
	}
}

func (p *PowerOn) cancel() { *p = PowerOn{Running: p.Running, Late: p.Late} }

// owesBy reports whether a device has to switch the node on.
func (p *PowerOn) owesBy(device string) bool {
	return slices.ContainsFunc(p.Owed, func(f Feed) bool { return f.Device == device })
}

// PowerOnDue reports whether the node is to be switched on, at the latest after the settle time. It is not during
// a fence, nor after it came back and logged out: then its owner may have shut it down.
func (n *Node) PowerOnDue() bool {
	p := &n.Ledger.PowerOn
	return len(p.Owed) > 0 && n.State != Expired && (n.State != LoggedOut || n.Incarnation == p.Incarnation)
}

// PowerOnsDue returns the nodes that are to be switched on, by name, with PowerOn.Incarnation.
func (r *Registry) PowerOnsDue() []NodeID {
	var ids []NodeID
	for i := range r.nodes {
		if n := &r.nodes[i]; n.PowerOnDue() {
			ids = append(ids, NodeID{n.Name, n.Ledger.PowerOn.Incarnation})
		}
	}
	return ids
}

// OwePowerOn records that feeds of a node have to be switched on, not before the given clock.
func (r *Registry) OwePowerOn(node string, feeds []Feed, notBefore int64) {
	n := r.node(node)
	if n == nil || len(feeds) == 0 {
		return
	}
	p := &n.Ledger.PowerOn
	p.Incarnation, p.NotBefore = n.Incarnation, max(p.NotBefore, notBefore)
	for _, f := range feeds {
		if !slices.Contains(p.Owed, f) {
			p.Owed = append(p.Owed, f)
		}
	}
}

// StayOff cancels the power-on of a node by the given methods.
func (r *Registry) StayOff(node string, methods []string) {
	if n := r.node(node); n != nil {
		n.Ledger.PowerOn.drop(func(f Feed) bool { return slices.Contains(methods, f.Method) })
	}
}

// CancelPowerOn cancels the power-on of a node.
func (r *Registry) CancelPowerOn(node string) {
	if n := r.node(node); n != nil {
		n.Ledger.PowerOn.cancel()
	}
}

// StartPowerOn records that an on is about to be sent, which may take effect until the given clock. Refused
// with NotPending unless the feed is due.
func (r *Registry) StartPowerOn(l NodeID, f Feed, until int64) reason.Reason {
	n := r.owing(l, f)
	if n == nil {
		return reason.NotPending
	}
	p := &n.Ledger.PowerOn
	p.Running, p.Late = until, p.Settles()
	return reason.None
}

// EndPowerOn records the end of the on that was started with the given until. late is until when it may still take
// effect, 0 if it cannot. It is accepted after a cancellation, too: a newer fence waits for it. Refused with
// NotPending if that on is not the running one.
func (r *Registry) EndPowerOn(l NodeID, until, late int64, a Attempt) reason.Reason {
	n := r.node(l.Node)
	if n == nil || until == 0 || n.Ledger.PowerOn.Running != until {
		return reason.NotPending
	}
	p := &n.Ledger.PowerOn
	p.Running, p.Late = 0, max(p.Late, late)

	// Retries must not push the proof, or an attempt that blocks the login, out of the list.
	f := &n.Fence
	a.Open, a.Late = false, false
	if f.State == FenceSucceeded && f.Incarnation == l.Incarnation {
		if k := len(f.Attempts) - 1; k >= 0 && f.Attempts[k].same(&a) {
			f.Attempts[k] = a.clipped()
		} else if len(f.Attempts) < MaxAttempts {
			f.add(a)
		}
	}
	return reason.None
}

// SettlePowerOn records that a feed is on, or with a failure why it is not. Refused with NotPending unless the
// feed is due.
func (r *Registry) SettlePowerOn(l NodeID, f Feed, failure string) reason.Reason {
	n := r.owing(l, f)
	switch {
	case n == nil:
		return reason.NotPending
	case failure != "":
		n.Ledger.PowerOn.Failure = clip(failure)
	default:
		n.Ledger.PowerOn.drop(func(owed Feed) bool { return owed == f })
	}
	return reason.None
}

// owing returns the node if a feed of it is due, else nil.
func (r *Registry) owing(l NodeID, f Feed) *Node {
	n := r.node(l.Node)
	if n == nil || !n.PowerOnDue() || n.Ledger.PowerOn.Incarnation != l.Incarnation || !slices.Contains(n.Ledger.PowerOn.Owed, f) {
		return nil
	}
	return n
}

package member

import (
	"slices"

	"lock_gulmd/proto/names"
	"lock_gulmd/server/internal/state/record"
)

// Pin keeps a node's watchdog a proof after a loss of log entries. While a node has one, its machine uses locks only under an armed
// watchdog that fits it, in this and every later incarnation. The zero value is none, as always below level 6.
type Pin struct {
	// Timeout and Expiry are the longest Session.Watchdog.ResetMs and Session.Expiry that fit, milliseconds.
	Timeout, Expiry int64
	// Physical: only a physical machine fits.
	Physical bool
	// Counts: every log that can survive has the pin. It binds the node whether it counts or not.
	Counts bool
	// Marked is the log index of the state.MarkPins that waits for its state.SettlePins, 0 if none does. Never set with Counts.
	Marked uint64
}

// Fields lists a pin.
func (p *Pin) Fields(c *record.Coder) {
	record.Int(c, 1, &p.Timeout)
	record.Int(c, 2, &p.Expiry)
	record.Bool(c, 3, &p.Physical)
	record.Bool(c, 4, &p.Counts)
	record.Uint(c, 5, &p.Marked)
}

// IsSet reports whether there is a pin.
func (p Pin) IsSet() bool { return p.Timeout > 0 }

// HasLimitsOf reports whether the same watchdogs fit both pins.
func (p Pin) HasLimitsOf(other Pin) bool {
	return p.Timeout == other.Timeout && p.Expiry == other.Expiry && p.Physical == other.Physical
}

// Fits reports whether a watchdog promises a reset in time, also of an idle machine.
func (p Pin) Fits(w names.Watchdog) bool { return w.AlwaysResets() && w.ResetMs <= p.Timeout }

// Forbids reports whether a login reports a watchdog that does not fit, or withdraws one.
func (p Pin) Forbids(req *LoginRequest) bool {
	switch req.WatchdogUse {
	case WatchdogKeep:
		return false
	case WatchdogRaise:
		return p.IsSet() && req.Watchdog.IsSet() && !p.Fits(req.Watchdog)
	case WatchdogAlways:
		return p.IsSet() && !p.Fits(req.Watchdog)
	default:
		return p.IsSet()
	}
}

// Covers reports whether the machine of a node is reset in time for a pin if these sessions of it are lost.
func (p Pin) Covers(n *Node, sessions []*Session) bool {
	g := GuardOf(sessions)
	inTime := p.Fits(names.Watchdog{ResetMs: g.Timeout}) && g.Expiry <= p.Expiry
	return inTime && !slices.ContainsFunc(sessions, (*Session).mayFeedIdle) && (!p.Physical || n.IsPhysical())
}

func (p Pin) isValid() bool {
	return p == Pin{} || p.IsSet() && p.Timeout <= MaxWatchdog && p.Expiry >= 0 && (!p.Counts || p.Marked == 0)
}

// SetPin replaces the pin of a known node.
func (r *Registry) SetPin(node string, p Pin) { r.node(node).Pin = p }

// Pin returns that of a node.
func (r *Registry) Pin(node string) Pin {
	if n := r.node(node); n != nil {
		return n.Pin
	}
	return Pin{}
}

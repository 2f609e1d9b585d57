package fencing

import (
	"slices"
	"time"

	"lock_gulmd/fence"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// WatchdogProves reports whether waiting for the watchdog that an incarnation has reported is a fence. It is none while entries may be
// lost: they may have withdrawn the watchdog, and a node that is cut off cannot say so. Only a pin counts then.
func WatchdogProves(s *state.State, g member.Guard) bool {
	return g.Timeout > 0 && !s.Doubt().Open()
}

// withWatchdog returns the plan with what the incarnation has reported of its watchdog, or with the node's pin if that may be lost.
func (f *Fencing) withWatchdog(plan fence.Plan, s *state.State, l member.NodeID) fence.Plan {
	g := s.Guard(l)
	plan.Expiry = time.Duration(g.Expiry) * time.Millisecond
	pin := s.Members().Pin(l.Node)
	byPin := pin.Counts && (s.Doubt().Open() || s.LoginPresumed(l.Node))
	switch {
	case f.losses.IsAhead(s, l.Node): // a loss that only this term knows opens no doubt
	case byPin:
		plan.Watchdog, plan.Expiry = time.Duration(pin.Timeout)*time.Millisecond, time.Duration(pin.Expiry)*time.Millisecond
		if !pin.Physical { // whatever the last known boot was
			plan = plan.OnGuest()
		}
	case WatchdogProves(s, g):
		plan.Watchdog = time.Duration(g.Timeout) * time.Millisecond
	}
	if g.FeedsIdle || g.AsksIdle || byPin { // the machine may log in again with the same boot ID
		plan.Methods = slices.Clone(plan.Methods)
		for i, m := range plan.Methods {
			plan.Methods[i].Power = m.Power && !m.UsesWatchdog()
		}
	}
	return plan
}

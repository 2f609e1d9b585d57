package fencing

import (
	"slices"
	"time"

	"lock_gulmd/fence"
	"lock_gulmd/server/member"
	"lock_gulmd/server/state"
)

// WatchdogProves reports whether waiting for a node's watchdog is a fence. It is none while entries may be lost: they may have
// withdrawn the watchdog, and a node that is cut off cannot say so.
func WatchdogProves(s *state.State, g member.Guard) bool {
	return g.Timeout > 0 && !s.Doubt().Open()
}

// withWatchdog returns the plan with what the incarnation has reported of its watchdog.
func (f *Fencing) withWatchdog(plan fence.Plan, s *state.State, l member.NodeID) fence.Plan {
	g := s.Guard(l)
	plan.Expiry = time.Duration(g.Expiry) * time.Millisecond
	if WatchdogProves(s, g) && !f.losses.IsAhead(s, l.Node) { // below level 4 that opens no doubt
		plan.Watchdog = time.Duration(g.Timeout) * time.Millisecond
	}
	if g.FeedsIdle || g.AsksIdle { // the machine may log in again with the same boot ID
		plan.Methods = slices.Clone(plan.Methods)
		for i, m := range plan.Methods {
			plan.Methods[i].Power = m.Power && !m.UsesWatchdog()
		}
	}
	return plan
}

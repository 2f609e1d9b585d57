package fencing

import (
	"slices"
	"time"

	"lock_gulmd/fence"
	"lock_gulmd/server/member"
	"lock_gulmd/server/state"
)

// WatchdogProves reports whether waiting for a node's watchdog is a fence. One that is fed while the node daemon is idle
// is none after a possible loss of entries: the login of a process that the daemon does not see may be among them.
func WatchdogProves(s *state.State, g member.Guard) bool {
	return g.Timeout > 0 && (!g.FeedsIdle && !g.AsksIdle || !s.Doubt().Open())
}

// withWatchdog returns the plan with what the incarnation has reported of its watchdog.
func (f *Fencing) withWatchdog(plan fence.Plan, s *state.State, l member.NodeID) fence.Plan {
	g := s.Guard(l)
	plan.Expiry = time.Duration(g.Expiry) * time.Millisecond
	if WatchdogProves(s, g) && !f.losses.IsAhead(s, l.Node) { // the lost entries may have withdrawn it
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

package fencing

import (
	"context"
	"fmt"
	"log/slog"

	"lock_gulmd/fence"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// reopen gives a live node its access to the storage back if a fence has cut it by the
// outlet in x, and what was fenced has ended: the machine has booted since, or an operator
// has acknowledged it. Then it returns true, and the outlet reports on. If the access stays
// cut, the alarm of x says why.
func (f *Fencing) reopen(ctx context.Context, log *slog.Logger, l member.NodeID, plan fence.Plan, x *Rehearsal) bool {
	cut, why := f.accessCut(l.Node, x.Outlet)
	if !cut {
		return false
	}
	if why != "" {
		x.Alarm = fmt.Sprintf("outlet %v still cuts the node off the storage since its fence: %s", x.Outlet, why)
		return false
	}

	plan.MayReopen = func(ctx context.Context) (fence.Permit, error) { return f.mayReopen(ctx, l, x.Outlet) }
	if err := f.devices.rehearser.Reopen(ctx, plan, x.Outlet); err != nil {
		x.Alarm = fmt.Sprintf("the node cannot get its access to the storage back: %v", err)
		return false
	}
	x.Power = fence.PowerOn
	log.Warn("node has its access to the storage back", "device", x.Outlet.Device, "agent", x.Agent)
	return true
}

// accessCut reports whether a fence has cut the access of a node by an outlet. If that must
// stay so, it says why.
func (f *Fencing) accessCut(node string, o fence.Outlet) (cut bool, why string) {
	f.View(func(s *state.State) {
		for _, n := range s.Members().Nodes() {
			for _, known := range n.Ledger.Outlets {
				switch {
				case !known.Cut || known.Device != o.Device || known.Print != o.Print:
				case n.Name != node:
					why = diagnosis.CutForOtherNode.Of(n.Name)
				default:
					cut = true
					rebootProves := n.IsPhysical() && f.arrivals.WhyNoProof(n.Fence.Hardware) == ""
					if n.CutOff() && !(n.Fence.Rebooted && rebootProves) {
						why = diagnosis.CutUntilAck.Of(node)
						if rebootProves {
							why = diagnosis.CutUntilReboot.Of(node)
						}
					}
				}
			}
		}
	})
	return cut, why
}

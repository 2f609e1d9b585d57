package fencing

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"lock_gulmd/fence"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/state/member"
)

// Refine returns a plan with the kinds that this server has learnt from the metadata of its agents.
func (d *Devices) Refine(plan fence.Plan) fence.Plan {
	if r, ok := d.fencer.(fence.Refiner); ok {
		return r.Refine(plan)
	}
	return plan
}

// leftSuspended reports whether the attempts of a pending fence, also those of former masters, have left open
// whether the machine is suspended.
func (f *Fencing) leftSuspended(plan fence.Plan, l member.NodeID) bool {
	n, _ := f.Node(l.Node)
	attempts := make([]fence.Attempt, len(n.Fence.Attempts))
	for i, a := range n.Fence.Attempts {
		attempts[i] = fence.Attempt{Device: a.Device, Action: fence.ActionOf(a.Agent), Outcome: fence.Outcome(a.Outcome)}
	}
	return plan.LeftSuspended(attempts)
}

// mayReopen returns the permit to give an incarnation its access back by an outlet. The device may have been busy
// since that was decided, and the node may have failed meanwhile.
func (f *Fencing) mayReopen(ctx context.Context, l member.NodeID, o fence.Outlet) (fence.Permit, error) {
	permit := fence.PermitFor(startLimit)
	if err := f.Verify(ctx); err != nil {
		return fence.Permit{}, err
	}
	cut, why := f.accessCut(l.Node, o)
	if n, _ := f.Node(l.Node); !cut || why != "" || n.State != member.LoggedIn || n.Incarnation != l.Incarnation {
		return fence.Permit{}, fmt.Errorf("incarnation %d of node %s is no longer logged in and cut off", l.Incarnation, l.Node)
	}
	return permit, nil
}

// reopenSettles returns for how long after the expiry of a node, or after a failover, an on may still give it
// its access back; 0 if none can have been sent. Until then the port's off proves nothing. Such an on is not in
// the ledger, but it is sent only while the ledger has the outlet as cut by a fence that is known to have ended.
func (f *Fencing) reopenSettles(l member.NodeID) (wait time.Duration) {
	n, _ := f.Node(l.Node)
	past := n.Ledger.Past
	if len(n.Fence.Attempts) > 0 || len(past) == 0 { // attempts follow the wait
		return 0
	}
	if last := &past[len(past)-1]; !last.Rebooted && last.AcknowledgedBy == "" {
		return 0
	}

	cluster := f.Cluster()
	plan, _ := cluster.FencePlan(l.Node)
	for _, method := range f.devices.Refine(plan).Methods {
		for _, s := range method.Steps {
			o := s.Outlet()
			if slices.ContainsFunc(n.Ledger.Outlets, func(known member.Outlet) bool { return known.Cut && known.Print == o.Print }) {
				wait = max(wait, startLimit+s.Timeout+cluster.Lock.FenceSettleTime)
			}
		}
	}
	return wait
}

// outwaitReopen waits until no on can give the node its access back any more, and returns false if ctx ends first.
// The fence has been pending in this term since began.
func (f *Fencing) outwaitReopen(ctx context.Context, log *slog.Logger, l member.NodeID, began time.Time) bool {
	left := f.reopenSettles(l) - time.Since(began)
	if left <= 0 {
		return true
	}
	log.Warn("fence waits", "reason", "an earlier on may still give the node its access back", "dur", left)
	return timing.Sleep(ctx, left)
}

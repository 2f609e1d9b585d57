package fencing

import (
	"context"
	"slices"
	"time"

	"lock_gulmd/fence"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// After possible log loss a machine is fenced even if it had logged out, since a later login may be lost. So is one whose
// node has logged out while its lock server could not. Its owner may be working on it, so it is powered on
// only if this fence has found it on.

// isMeantToBeOff reports whether an expired node had logged out, or was left off by its last fence, and has not been
// found on since.
func isMeantToBeOff(s *state.State, node string) bool {
	n, _ := s.Members().Node(node)
	if member.FoundOn.IsOf(&n, n.Incarnation) {
		return false
	}
	if !s.LoginPresumed(node) {
		return n.Departure == member.CleanDeparture && !s.UsesLocks(node)
	}
	past := n.Ledger.Past
	if member.FoundOff.IsOf(&n, n.Incarnation) || len(past) == 0 {
		return true
	}
	last := &past[len(past)-1]
	loggedOut := last.Incarnation != n.Incarnation-1 || last.State == member.FenceLeaseEnded // no agent has switched it off
	acknowledged := last.State == member.FenceAcknowledged || last.AcknowledgedBy != ""
	return loggedOut || acknowledged || member.FoundOff.IsOf(&n, last.Incarnation)
}

// leavesOff reports whether a fence must not power its machine on. The finding is committed before any off is sent,
// since a later round could not tell who has switched the machine off.
func (f *Fencing) leavesOff(ctx context.Context, l member.NodeID, plan fence.Plan) (bool, error) {
	meant := false
	f.View(func(s *state.State) { meant = isMeantToBeOff(s, l.Node) })
	if !meant || f.devices.rehearser == nil {
		return false, nil
	}
	found, err := f.devices.find(ctx, plan)
	if err != nil {
		return false, err
	}
	record := found.Outlet(l.Incarnation, time.Now().UnixMilli())
	seen := state.FenceSeen{Term: f.Number, Node: l.Node, Outlets: []member.Outlet{record}}
	return found == member.FoundOff, f.doOrRefuse(ctx, seen, l)
}

// find asks the power outlets of a machine. One method whose outlets are all off outweighs the others: the PDU of a
// machine that was shut down is still on. An outlet that has no status action counts as on.
func (d *Devices) find(ctx context.Context, plan fence.Plan) (member.Finding, error) {
	plan = d.Refine(plan)
	plan.Urgent = true
	mayBeOn, asked := false, false
	for _, m := range plan.Methods {
		one := plan
		m.Steps = slices.DeleteFunc(slices.Clone(m.Steps), func(s fence.Step) bool {
			return !plan.CutsPower(s.Outlet()) || d.Trust(plan.Node, s.Outlet()) == fence.TrustWrong
		})
		one.Methods = []fence.Method{m}
		answers := map[fence.Power]bool{}
		err := d.rehearser.Rehearse(ctx, one, func(x fence.Sighting) {
			answers[x.Power], asked = true, true
			mayBeOn = mayBeOn || x.Power != fence.PowerOff && x.Power != fence.PowerNone
		})
		if err != nil || len(answers) == 1 && answers[fence.PowerOff] {
			return member.FoundOff, err
		}
	}
	if asked && !mayBeOn {
		return member.FoundOff, nil
	}
	return member.FoundOn, nil
}

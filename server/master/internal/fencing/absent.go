package fencing

import (
	"context"
	"slices"
	"strconv"
	"time"

	"lock_gulmd/fence"
	"lock_gulmd/server/member"
	"lock_gulmd/server/state"
)

// After possible log loss a machine is fenced even if it had logged out, since a later login may be lost. So is one whose
// node has logged out while its lock server could not. Its owner may be working on it, so it is powered on
// only if this fence has found it on.

// finding is how a fence found such a machine. The ledger keeps the newest of each like an answerRecord: as an outlet
// that no configuration has, with the incarnation as its plug.
type finding string

const (
	foundOn  finding = "found/on"
	foundOff finding = "found/off" // or its devices did not answer
)

// command returns what records the finding for an incarnation.
func (x finding) command(term uint64, l member.NodeID) state.FenceSeen {
	return state.FenceSeen{Term: term, Node: l.Node, Outlets: []member.Outlet{{
		Print: string(x), Plug: strconv.FormatUint(l.Incarnation, 10), Power: string(fence.PowerAnswers), Stamp: time.Now().UnixMilli(),
	}}}
}

// isOf reports whether the finding is recorded for an incarnation.
func (x finding) isOf(n *member.Node, incarnation uint64) bool {
	return lastAnswer(n, fence.Outlet{Print: string(x)}).Plug == strconv.FormatUint(incarnation, 10)
}

// isMeantToBeOff reports whether an expired node had logged out, or was left off by its last fence, and has not been
// found on since.
func isMeantToBeOff(s *state.State, node string) bool {
	n, _ := s.Members().Node(node)
	if foundOn.isOf(&n, n.Incarnation) {
		return false
	}
	if !s.LoginPresumed(node) {
		return n.Departure == member.CleanDeparture && !s.UsesLocks(node)
	}
	past := n.Ledger.Past
	if foundOff.isOf(&n, n.Incarnation) || len(past) == 0 {
		return true
	}
	last := &past[len(past)-1]
	loggedOut := last.Incarnation != n.Incarnation-1
	acknowledged := last.State == member.FenceAcknowledged || last.AcknowledgedBy != ""
	return loggedOut || acknowledged || foundOff.isOf(&n, last.Incarnation)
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
	return found == foundOff, f.doOrRefuse(ctx, found.command(f.Number, l), l)
}

// find asks the power outlets of a machine. One method whose outlets are all off outweighs the others: the PDU of a
// machine that was shut down is still on. An outlet that has no status action counts as on.
func (d *Devices) find(ctx context.Context, plan fence.Plan) (finding, error) {
	plan = d.Refine(plan)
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
			return foundOff, err
		}
	}
	if asked && !mayBeOn {
		return foundOff, nil
	}
	return foundOn, nil
}

package fencing

import (
	"context"
	"slices"
	"time"

	"lock_gulmd/fence"
	"lock_gulmd/server/internal/state/member"
)

// The off of an outlet that has never reported on proves nothing, so a node that loses its power before then needs an operator.
// Such outlets are therefore asked at once. Withholding locks until they answer would let a dead device keep a sound node out.

// unseenRetry is the first pause after such an outlet has not answered. A BMC may lock an account whose logins fail more often.
const unseenRetry = 30 * time.Second

// watchUnseen asks the outlets of a node that have never reported on: at once, after each change of the configuration, and again
// while one does not answer.
func (f *Fencing) watchUnseen(ctx context.Context, l member.NodeID) {
	for round := 1; ctx.Err() == nil && !f.Cluster().LeasesOnly(); {
		cluster := f.Cluster()
		interval := cluster.Lock.FenceRehearsalInterval
		plan, _ := cluster.RehearsalPlan(l.Node)
		if interval > 0 && !f.askUnseen(ctx, l, plan) {
			round++
			f.pauseFence(ctx, fence.Backoff{First: unseenRetry, Max: interval}.Pause(round), cluster)
			continue
		}
		round = 1
		unchanged, stop := f.whileConfigured(ctx, cluster)
		<-unchanged.Done()
		stop()
	}
}

// askUnseen reports whether all those outlets of a plan have answered. It records only an on, and does not wait for a sign of life
// first. Alarms are left to the rehearsal, since a device may still report off for a machine that has just booted.
func (f *Fencing) askUnseen(ctx context.Context, l member.NodeID, plan fence.Plan) (answered bool) {
	n, _ := f.Node(l.Node)
	if plan = unseenPart(plan, &n); len(plan.Methods) == 0 {
		return true
	}
	select {
	case f.rehearsing <- struct{}{}:
		defer func() { <-f.rehearsing }()
	case <-ctx.Done():
		return false
	}
	log := f.Log.With("node", l.Node, "incarnation", l.Incarnation)
	answered, plan.LoggedIn = true, true
	err := f.devices.rehearser.Rehearse(ctx, plan, func(x fence.Sighting) {
		answered = answered && x.Power != fence.PowerNone
		if x.Power == fence.PowerOn {
			f.recordSighting(ctx, log, x)
			log.Info("fence device test", "method", x.Method, "device", x.Outlet.Device, "agent", x.Agent, "outcome", string(x.Power), "dur", x.Duration)
		}
	})
	return answered && err == nil
}

// unseenPart returns the plan with only the steps whose outlet may yet report on for the first time.
func unseenPart(plan fence.Plan, n *member.Node) fence.Plan {
	prerequisites := plan.Prerequisites()
	isKnown := func(s fence.Step) bool {
		last := lastAnswer(n, s.Outlet())
		hasNoStatus := last.Power == string(fence.PowerAnswers) || last.Power == string(fence.PowerUntested)
		return last.On || last.Wrong || hasNoStatus || hasOutlet(prerequisites, s.Outlet())
	}
	var methods []fence.Method
	for _, m := range plan.Methods {
		if m.Steps = slices.DeleteFunc(rehearsedBy(m), isKnown); len(m.Steps) > 0 {
			methods = append(methods, m)
		}
	}
	plan.Methods = methods
	return plan
}

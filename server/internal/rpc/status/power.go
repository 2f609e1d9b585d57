package status

import (
	"slices"

	"lock_gulmd/fence"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// waitForPower describes the machines that a fence has switched off, and the fences that wait for an earlier
// power-on. A machine whose lock server answers is on, whatever its outlet has last reported.
func (m *Model) waitForPower(servers []*gulmv1.ServerStatus) (out []*gulmv1.Wait) {
	cluster := m.cfg.Cluster()
	answers := func(machine string) bool {
		return slices.ContainsFunc(servers, func(s *gulmv1.ServerStatus) bool { return s.GetName() == machine && s.GetReachable() })
	}
	m.cfg.Machine.View(func(s *state.State) {
		for _, n := range s.Members().Nodes() {
			switch {
			case n.PowerOnDue():
				out = append(out, waitForPowerOn(&n))
			case n.State == member.Expired:
				if left := m.cfg.Master.TimeLeft(s, n.Ledger.PowerOn.Settles()); left > 0 {
					out = append(out, diagnosis.Fact{Kind: diagnosis.KindPowerOnLate, Node: n.Name, Time: left, Age: sinceMillis(n.Fence.Wanted)}.Wait())
				}
			case n.State == member.Fenced && !answers(n.Name):
				plan, _ := cluster.FencePlan(n.Name)
				if o, off := leftOff(&n, m.cfg.Master.Refine(plan), cluster.IsServer(n.Name)); off {
					out = append(out, diagnosis.Fact{Kind: diagnosis.KindMachineOff, Node: n.Name, Device: o.String(), Age: sinceMillis(n.Fence.Settled)}.Wait())
				}
			}
		}
	})
	return out
}

// waitForPowerOn describes a power-on that is due.
func waitForPowerOn(n *member.Node) *gulmv1.Wait {
	f := diagnosis.Fact{Kind: diagnosis.KindPowerOn, Node: n.Name, Report: n.Ledger.PowerOn.Failure}
	switch {
	case f.Report != "" && n.State == member.LoggedIn:
		f.Kind = diagnosis.KindFeedOff
	case f.Report != "":
		f.Kind = diagnosis.KindPowerOnFailed
	case n.Ledger.Held:
		f.Cause = diagnosis.AfterSettleTime
	}
	if n.State == member.Fenced {
		f.Age = sinceMillis(n.Fence.Settled)
	}
	return f.Wait()
}

// leftOff returns an outlet that has reported off, or has carried out an off and not answered, since it last switched a
// fenced machine on. A method without an on is meant to leave it so, which is worth a record only for a lock server.
func leftOff(n *member.Node, plan fence.Plan, server bool) (fence.Outlet, bool) {
	if n.Fence.State != member.FenceSucceeded || n.Fence.Lied || n.Fence.AcknowledgedBy != "" && !server {
		return fence.Outlet{}, false
	}
	for _, known := range n.Ledger.Outlets {
		o := fence.Outlet{Device: known.Device, Plug: known.Plug, Print: known.Print}
		switchedOn := slices.ContainsFunc(n.Fence.Attempts, func(a member.Attempt) bool {
			return fence.ActionOf(a.Agent) == "on" && fence.Outcome(a.Outcome).OK() && a.Start >= known.Stamp
		})
		reboots := slices.ContainsFunc(plan.Feeds(), func(f fence.Feed) bool { return f.Device == o.Device })
		switchedOff := slices.ContainsFunc(n.Fence.Attempts, func(a member.Attempt) bool {
			return a.Device == o.Device && fence.ActionOf(a.Agent) == "off" && fence.Outcome(a.Outcome).OK()
		})
		power := fence.Power(known.Power)
		if (power == fence.PowerOff || power == fence.PowerNone && switchedOff) && known.On && !switchedOn && plan.CutsPower(o) && (server || reboots) {
			return o, true
		}
	}
	return fence.Outlet{}, false
}

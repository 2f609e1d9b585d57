package status

import (
	"fmt"
	"slices"
	"time"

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
					text := fmt.Sprintf("fence of node %s starts in at most %v: until then an earlier power-on could undo it", n.Name, left.Round(time.Second))
					out = append(out, nodeWait(diagnosis.KindPowerOnLate, n.Name, text, sinceMillis(n.Fence.Wanted)))
				}
			case n.State == member.Fenced && !answers(n.Name):
				plan, _ := cluster.FencePlan(n.Name)
				if o, off := leftOff(&n, m.cfg.Master.Refine(plan), cluster.IsServer(n.Name)); off {
					text := fmt.Sprintf("machine of node %s is off since its fence: outlet %v was switched off, and the lock servers do not switch it on", n.Name, o)
					out = append(out, nodeWait(diagnosis.KindMachineOff, n.Name, text, sinceMillis(n.Fence.Settled)))
				}
			}
		}
	})
	return out
}

// waitForPowerOn describes a power-on that is due.
func waitForPowerOn(n *member.Node) *gulmv1.Wait {
	p := &n.Ledger.PowerOn
	kind, text := diagnosis.KindPowerOn, "power-on of node "+n.Name+": a fence may have switched it off, and the master switches it on"
	switch {
	case p.Failure != "" && n.State == member.LoggedIn:
		kind, text = diagnosis.KindFeedOff, "power-on of node "+n.Name+" fails and is retried: "+p.Failure
	case p.Failure != "":
		kind, text = diagnosis.KindPowerOnFailed, "power-on of node "+n.Name+" fails and is retried: "+p.Failure
	case n.Ledger.Held:
		text += " after the settle time"
	}
	age := time.Duration(0)
	if n.State == member.Fenced {
		age = sinceMillis(n.Fence.Settled)
	}
	return nodeWait(kind, n.Name, text, age)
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

package fencing

import (
	"context"
	"log/slog"
	"time"

	"lock_gulmd/fence"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
)

// maxDeviceChecks is how often the devices of a node are asked whether they still work
// before its login is allowed although one of them does not answer: the device may have
// failed for good.
const maxDeviceChecks = 3

// UnblockLogins lets fenced nodes log in again whose login is blocked: an abandoned
// fence attempt may still cut them off. One worker for each.
func (f *Fencing) UnblockLogins(ctx context.Context) error {
	return f.RunWorkers(ctx, func(s *state.State) []member.NodeID { return s.Members().Held() }, f.unblockLogin)
}

// unblockLogin waits until the login of a node is no longer blocked, then asks the devices
// whether they still answer, and commits that the node may log in. A new master goes on from
// the time that the last one has written down.
func (f *Fencing) unblockLogin(ctx context.Context, l member.NodeID) {
	log := f.Log.With("node", l.Node, "incarnation", l.Incarnation)
	for ctx.Err() == nil {
		n, _ := f.Node(l.Node)
		wait, devices := f.devices.SettleTime(&n)
		left := time.Duration(n.Ledger.BlockedUntil-f.Clock()) * time.Millisecond
		switch {
		case n.Ledger.BlockedUntil == 0, left > wait: // or the end of an attempt was reported since
			f.blockLogin(ctx, log, l, wait)
			continue
		case left > 0:
			timing.Sleep(ctx, min(left, timing.MinClockStep))
			continue
		}

		if f.devicesAnswer(ctx, l.Node, devices) {
			break
		}
		if n.Ledger.Waits >= maxDeviceChecks {
			log.Error("fence device does not answer, login allowed nevertheless", "attempt", n.Ledger.Waits)
			break
		}
		f.blockLogin(ctx, log, l, wait)
	}

	for ctx.Err() == nil {
		result, err := f.Do(ctx, state.FenceReleased{Term: f.Number, NodeID: l})
		if err == nil {
			if result.Reason == reason.None {
				log.Info("node may log in again")
			}
			return
		}
		log.Warn("committing that the node may log in failed, will retry", "err", err)
		timing.Sleep(ctx, time.Second)
	}
}

// blockLogin commits that the login of a fenced node stays blocked for some time from now on.
func (f *Fencing) blockLogin(ctx context.Context, log *slog.Logger, l member.NodeID, wait time.Duration) {
	c := state.LoginBlocked{Term: f.Number, NodeID: l, Clock: f.Clock(), Time: wait.Milliseconds()}
	if _, err := f.Do(ctx, c); err != nil {
		timing.Sleep(ctx, time.Second)
		return
	}
	log.Warn("node fenced; login blocked until an abandoned fence attempt can no longer take effect", "dur", wait)
}

// SettleTime returns how long the login of a fenced node is blocked, and the devices
// that may still carry out an abandoned attempt. If the end of an attempt was never
// reported, its agent may still run: then the longest time limit of the node's agents
// counts as well.
func (d *Devices) SettleTime(n *member.Node) (wait time.Duration, devices map[string]bool) {
	devices = map[string]bool{}
	for _, a := range n.Fence.Attempts {
		if a.Late {
			devices[a.Device] = true
		}
	}
	wait = d.Cluster().Lock.FenceSettleTime
	if !n.Fence.Cut {
		return wait, devices
	}

	longest := time.Duration(0)
	plan, _ := d.Cluster().FencePlan(n.Name)
	for _, method := range d.Refine(plan).Methods {
		for _, s := range method.Steps {
			longest = max(longest, s.Timeout)
		}
	}
	return wait + startLimit + longest, devices
}

// devicesAnswer asks the fence devices of a node for its power state, and reports
// whether all the given ones answer. A device that answers has carried out every earlier
// command.
func (f *Fencing) devicesAnswer(ctx context.Context, node string, devices map[string]bool) bool {
	plan, ok := f.Cluster().FencePlan(node)
	if !ok || f.devices.rehearser == nil {
		return true
	}
	plan.Urgent = true
	all := true
	err := f.devices.rehearser.Rehearse(ctx, plan, func(x fence.Sighting) {
		if devices[x.Outlet.Device] && x.Power == fence.PowerNone {
			all = false
		}
		f.recordSighting(ctx, f.Log, x)
	})
	return all && err == nil
}

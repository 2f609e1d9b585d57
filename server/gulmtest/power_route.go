package gulmtest

import (
	"context"
	"sync/atomic"
	"syscall"

	"lock_gulmd/fence"
	"lock_gulmd/fence/fencetest"
)

// SetFenceRoute sets whether a server reaches the PowerSwitch. Without a route its fences and power-ons fail, and its
// rehearsals get no answer. Power.Calls does not list such attempts. It has no effect on a ClusterOptions.Fencer.
func (c *Cluster) SetFenceRoute(name string, reachable bool) {
	c.servers[name].noFenceRoute.Store(!reachable)
}

// fencer returns what a server runs for the fence device.
func (c *Cluster) fencer(server string) fence.Fencer {
	if c.opt.Fencing != nil {
		return c.newRunner(server)
	}
	if c.opt.Fencer != nil {
		return c.opt.Fencer
	}
	return routedSwitch{c.Power, &c.servers[server].noFenceRoute}
}

// powerDevice is all that a server can do with a switch.
type powerDevice interface {
	fence.Fencer
	fence.Rehearser
	fence.PowerSwitcher
}

// routedSwitch is the PowerSwitch as one server sees it.
type routedSwitch struct {
	*PowerSwitch
	noRoute *atomic.Bool
}

// device returns the switch, or without a route one that fails every call for the node.
func (s routedSwitch) device(node string) powerDevice {
	if !s.noRoute.Load() {
		return s.PowerSwitch
	}
	silent := &fencetest.Switch{PoweredOn: s.PoweredOn}
	silent.Set(node, fencetest.Behaviour{Fail: -1, Power: fence.PowerNone, OnFails: true})
	silent.Cut(node) // or a power-on that asks first would succeed
	return silent
}

// Fence implements fence.Fencer.
func (s routedSwitch) Fence(ctx context.Context, plan fence.Plan, hooks fence.Hooks) error {
	return s.device(plan.Node).Fence(ctx, plan, hooks)
}

// Rehearse implements fence.Rehearser.
func (s routedSwitch) Rehearse(ctx context.Context, plan fence.Plan, seen func(fence.Sighting)) error {
	return s.device(plan.Node).Rehearse(ctx, plan, seen)
}

// Reopen implements fence.Rehearser.
func (s routedSwitch) Reopen(ctx context.Context, plan fence.Plan, o fence.Outlet) error {
	if s.noRoute.Load() {
		return syscall.EHOSTUNREACH
	}
	return s.PowerSwitch.Reopen(ctx, plan, o)
}

// PowerOn implements fence.PowerSwitcher.
func (s routedSwitch) PowerOn(ctx context.Context, plan fence.Plan, feed fence.Feed, askFirst bool, hooks fence.Hooks) error {
	return s.device(plan.Node).PowerOn(ctx, plan, feed, askFirst, hooks)
}

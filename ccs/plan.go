package ccs

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"lock_gulmd/fence"
)

// FencePlan returns the fence methods of a node, in order. The parameters of a step are
// those of the node's method followed by those of the device. If both set the same one,
// under its old or new name, that of the node counts. With fence_command the only method is
// that program. It returns false if nodes.ccs has no such node, or no method for it.
func (c *Config) FencePlan(node string) (fence.Plan, bool) {
	n, ok := c.Node(node)
	if ok && c.Lock.FenceCommand != "" {
		step := fence.Step{Device: commandKey, Agent: c.Lock.FenceCommand, Command: true, AccessOnly: true, Timeout: commandTimeout}
		return fence.Plan{Node: n.Name, Methods: []fence.Method{{Name: commandKey, Steps: []fence.Step{step}}}}, true
	}
	if !ok || len(n.Methods) == 0 {
		return fence.Plan{}, false
	}

	plan := fence.Plan{Node: n.Name, Methods: make([]fence.Method, 0, len(n.Methods))}
	for _, m := range n.Methods {
		method := fence.Method{Name: m.Name, Steps: make([]fence.Step, 0, len(m.Uses))}
		for _, use := range m.Uses {
			method.Steps = append(method.Steps, c.step(n, use).PerPlug()...)
			d, _ := c.Device(use.Device)
			method.Power = method.Power || d.Power && !onActions[actionOf(mergeParams(use, d))]
		}
		plan.Methods = append(plan.Methods, method)
	}
	return plan, true
}

// step merges one use of a device with the device, and adds what the agent has to know of
// the node and of this configuration.
func (c *Config) step(n *Node, use Use) fence.Step {
	d, ok := c.Device(use.Device)
	if !ok {
		panic("ccs: a checked configuration uses an unknown fence device")
	}

	params := mergeParams(use, d)
	timeout := stepTimeout(use, d)
	step := fence.Step{Device: d.Name, Agent: d.Agent, AccessOnly: d.proves == wordAccess, Declared: declaredKinds[d.proves], Timeout: timeout + waits(params)}
	step.SharedWith, step.AddressSharedWith = use.sharedWith, use.addressSharedWith
	step.Unstated = d.isUnstated()
	for _, p := range params {
		step.Params = append(step.Params, fence.Param{Key: p.Key, Value: p.text(), Secret: p.Hidden})
	}

	agent := agentName(d.Agent)
	if ownTimeout[agent] {
		step.Timeout += answerTime
		if timeout != defTimeout*time.Second {
			step.Params = append(step.Params, fence.Param{Key: "timeout", Value: strconv.Itoa(int(math.Ceil(timeout.Seconds())))})
		}
	}
	switch agent {
	case fence.KdumpAgent:
		if !slices.ContainsFunc(params, func(p Param) bool { return foldKey(p.Key) == "nodename" }) {
			step.Params = append(step.Params, fence.Param{Key: "nodename", Value: n.senders()})
		}
	case fence.WatchdogAgent:
		// Package fence takes the longest value if the parameters have one already.
		step.Params = append(step.Params, fence.Param{Key: "expiry_ms", Value: strconv.FormatInt(c.Expiry().Milliseconds(), 10)})
	}
	step.FixedTimeout = (use.Timeout != 0 || d.timeoutSet) && step.Timeout >= defTimeout*time.Second
	step.Timeout = step.Limit(fence.Metadata{})
	return step
}

// senders returns the addresses of the node that are of the same family as the first one for
// lock traffic, separated by commas: a crashed kernel sends its message from any of them.
func (n *Node) senders() string {
	if len(n.Addrs) == 0 { // the loader also advises on a faulty file
		return ""
	}
	first := n.Addrs[0]
	list := []string{first.WithZone("").String()}
	for _, face := range n.Interfaces {
		if face.Addr != first && face.Addr.Is4() == first.Is4() {
			list = append(list, face.Addr.WithZone("").String())
		}
	}
	return strings.Join(list, ",")
}

func stepTimeout(use Use, d *Device) time.Duration {
	if use.Timeout != 0 {
		return use.Timeout
	}
	return d.Timeout
}

// mergeParams returns the use's parameters, then those of the device that the
// use does not set itself.
func mergeParams(use Use, d *Device) []Param {
	merged := make([]Param, 0, len(use.Params)+len(d.Params))
	set := make(map[string]bool, len(use.Params))
	for _, p := range use.Params {
		set[sameKey(p.Key)] = true
		merged = append(merged, p)
	}
	for _, p := range d.Params {
		if !set[sameKey(p.Key)] {
			merged = append(merged, p)
		}
	}
	return merged
}

// RehearsalPlan is FencePlan with, under fence_command, the SBD steps of nodes.ccs. The command may call
// fence_node, which needs an answer that the node's sbd gave before it failed.
func (c *Config) RehearsalPlan(node string) (fence.Plan, bool) {
	plan, ok := c.FencePlan(node)
	if c.Lock.FenceCommand == "" {
		return plan, ok
	}
	methods := c.MethodsPlan(node)
	for _, m := range methods.Prerequisites().Methods {
		m.Steps = slices.DeleteFunc(m.Steps, func(s fence.Step) bool { return !methods.NeedsAnswer(s.Outlet()) })
		if len(m.Steps) > 0 {
			plan.Methods = append(plan.Methods, m)
		}
	}
	return plan, ok
}

// MethodsPlan returns the methods that nodes.ccs has for a node, also under fence_command.
func (c *Config) MethodsPlan(node string) fence.Plan {
	plain := *c
	plain.Lock.FenceCommand = ""
	plan, _ := plain.FencePlan(node)
	return plan
}

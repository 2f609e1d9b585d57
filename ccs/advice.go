package ccs

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"lock_gulmd/fence"
)

// weakAgents are agents whose success depends on something that neither they nor the
// servers can see, with the remedy.
var weakAgents = map[string]struct{ text, cure string }{
	"fence_kubevirt": {
		"counts a machine as off when its instance object is gone, although it may still run on an unreachable host",
		"never force-delete an instance or its pod before its host is fenced",
	},
	"fence_ovh": {"boots a rescue system instead of cutting the power, and has no status to check that", "use a power switch or a watchdog"},
	"fence_sbd": {
		"leaves a message for the node on a disk and then counts it as fenced",
		"make sure that sbd runs on the node with an armed watchdog, or use a power switch",
	},
}

// adviseOnDevices warns of agents and parameters by which a fence does not do what the
// configuration seems to say.
func (l *loader) adviseOnDevices() {
	for _, d := range l.cfg.Devices {
		if weak, ok := weakAgents[agentName(d.Agent)]; ok {
			l.warn(FenceFile, d.line, fmt.Sprintf("the agent of fence device %q, %s, %s", d.Name, agentName(d.Agent), weak.text), weak.cure)
		}
		l.adviseOnParams(FenceFile, d.line, &d, d.Params, d.Timeout, d.timeoutSet)
	}
	for i := range l.cfg.Nodes {
		l.adviseOnKdump(&l.cfg.Nodes[i])
		for _, m := range l.cfg.Nodes[i].Methods {
			for _, use := range m.Uses {
				if d, ok := l.cfg.Device(use.Device); ok {
					l.adviseOnParams(NodesFile, use.line, d, use.Params, stepTimeout(use, d), d.timeoutSet || use.Timeout != 0)
				}
			}
		}
	}
}

// adviseOnKdump warns of methods by which a node is only fenced if its kernel has crashed: most
// failed nodes never send the message that fence_kdump waits for.
func (l *loader) adviseOnKdump(n *Node) {
	usesKdump := func(use Use) bool {
		d, ok := l.cfg.Device(use.Device)
		return ok && agentName(d.Agent) == fence.KdumpAgent
	}
	alone := len(n.Methods) > 0
	for _, m := range n.Methods {
		kdump := slices.ContainsFunc(m.Uses, usesKdump)
		alone = alone && kdump
		if kdump && len(m.Uses) > 1 {
			l.warn(NodesFile, m.line, fmt.Sprintf("the method %q of node %q needs fence_kdump and other devices, so it only succeeds if the kernel has crashed", m.Name, n.Name),
				"give fence_kdump a method of its own, before the others")
		}
	}
	if alone {
		l.warn(NodesFile, n.line, fmt.Sprintf("the node %q is fenced only if its kernel has crashed", n.Name), "add a method that switches it off")
	}
}

// adviseOnParams warns of parameters that are not passed on, and of times that do not fit
// the timeout of the agent. Unless that is written, it is extended to the agent's own.
func (l *loader) adviseOnParams(file string, line int, d *Device, params []Param, timeout time.Duration, written bool) {
	for _, p := range params {
		key, wait := sameKey(p.Key), secondsOf(p)
		switch {
		case fence.UnsentTo(d.Agent, p.Key, p.Value) != "":
			l.warn(file, line, fmt.Sprintf("%s = %s of fence device %q is not passed on, since %s", p.Key, quote(p.Value), d.Name, fence.UnsentTo(d.Agent, p.Key, p.Value)),
				"remove it")
		case waitKeys[key] && wait > timeout:
			l.warn(file, line, fmt.Sprintf("%s (%s) of fence device %q is longer than the timeout of its agent (%s), which is extended by it", p.Key, showSeconds(wait), d.Name, showSeconds(timeout)),
				"shorten it: the locks of a failed node wait that long")
		case written && key != "timeout" && strings.HasSuffix(key, "timeout") && agentName(d.Agent) != fence.WatchdogAgent && wait >= timeout:
			l.warn(file, line, fmt.Sprintf("%s (%s) of fence device %q is not shorter than the timeout of its agent (%s), which is killed before", p.Key, showSeconds(wait), d.Name, showSeconds(timeout)),
				"write a longer timeout for the device")
		}
	}
}

func showSeconds(d time.Duration) string {
	return strconv.FormatFloat(d.Seconds(), 'f', -1, 64) + " s"
}

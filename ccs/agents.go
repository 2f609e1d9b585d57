package ccs

import (
	"strconv"
	"strings"
	"time"

	"lock_gulmd/fence"
)

// processAgent kills a process in the place of a machine, whose boot id stays the same.
const processAgent = "fence_process"

// noFenceActions are actions of agents that only read.
var noFenceActions = map[string]bool{
	"status": true, "monitor": true, "list": true, "list_status": true,
	"metadata": true, "meta_data": true, "manpage": true,
	"validate_all": true, "validate": true, "diag": true, "test": true,
}

// onActions switch a node on again. They end a method but do not stop the node.
var onActions = map[string]bool{"on": true, "enable": true, "unfence": true}

// agentName returns the name of an agent in the tables, without folder and suffix.
func agentName(agent string) string {
	return strings.TrimSuffix(agent[strings.LastIndexByte(agent, '/')+1:], ".py")
}

// actionOf returns the action that the merged parameters set, in the spelling of the
// tables; empty if the agent uses its default.
func actionOf(params []Param) string {
	for _, p := range params {
		if sameKey(p.Key) == "action" && !p.Hidden {
			return foldKey(strings.TrimSpace(p.Value))
		}
	}
	return ""
}

// waitKeys are parameters with a time that the agent only waits, on top of its work.
var waitKeys = map[string]bool{"delay": true, "power_wait": true}

// waits returns how long an agent waits on purpose, with these parameters.
func waits(params []Param) time.Duration {
	sum := time.Duration(0)
	for _, p := range params {
		if waitKeys[sameKey(p.Key)] {
			sum += secondsOf(p)
		}
	}
	return sum
}

// secondsOf returns the value of a parameter that is a number of seconds, 0 for others.
func secondsOf(p Param) time.Duration {
	n, err := strconv.ParseFloat(strings.TrimSpace(p.Value), 64)
	if p.Hidden || err != nil || !(n > 0 && n < maxTimeout*24) {
		return 0
	}
	return toDuration(n)
}

// ownTimeout are agents with a parameter "timeout" of their own: how long they wait for
// the node. They get that of the device, and have to answer some seconds later.
var ownTimeout = map[string]bool{fence.KdumpAgent: true, "fence_crosslink": true, "fence_virt": true, "fence_xvm": true}

// answerTime is how long after its own timeout an agent may take to answer.
const answerTime = 10 * time.Second

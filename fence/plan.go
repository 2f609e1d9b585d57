package fence

import (
	"context"
	"strings"
	"time"
)

// Param is one key=value pair handed to an agent on its standard input.
type Param struct {
	// Key is the agent's name for the parameter, such as "ip" or "plug".
	Key string
	// Value is sent as it is; it never holds a newline.
	Value string
	// Secret marks a value that no log line, status or error may show. Values
	// of keys that name a password are kept secret even without it.
	Secret bool
}

// Step is one use of one fence device within a method: the device's own
// parameters merged with those that the node's method adds. A device may occur
// in several steps of one method (off, off, on, on for two power feeds).
type Step struct {
	// Device is the device's name in fence.ccs. Agents that use the same address, or
	// the same device without one, never run at the same time.
	Device string
	// Agent is the program to run: a bare name, found in the Runner's search
	// list, or a clean absolute path.
	Agent string
	// Params are sent in this order, before the ones that the runner adds, but
	// for those that Unsent names. The key verify is not sent either. After an
	// off the agent's status action has to report off, if its metadata lists that
	// action. With verify = yes it is asked without a look at the metadata; with
	// no an agent whose metadata cannot be read is taken at its word.
	Params []Param
	// AccessOnly: the device cuts the machine off the storage only, and the
	// machine runs on. It is not switched on again by a fence.
	AccessOnly bool
	// Declared is the kind of the agent according to the configuration or to its metadata. It
	// counts only for an agent that would otherwise be taken for a power switch; see Kind.
	Declared Kind
	// Unstated: the agent is not in the table of kinds, and its device does not say what it proves.
	Unstated bool
	// Command: the agent is a program of the site that gets the name of the node
	// as its only argument and no input, and decides itself how to fence. Exit
	// status 0 means that the node is fenced; nothing else is asked of it.
	Command bool
	// Timeout bounds one run of the agent; 0 means the runner's default. When
	// it is over, the agent's whole process group is killed and the step failed.
	Timeout time.Duration
	// FixedTimeout keeps a Timeout of 60 s or more from being extended to the agent's own; see Limit.
	FixedTimeout bool
	// SharedWith is another node to which the configuration gives the same outlet, empty if there is none; see Void.
	SharedWith string
	// AddressSharedWith becomes SharedWith if the agent turns out to be a wrapper of one for which IsController holds.
	AddressSharedWith string

	// hidesPretender: the agent is a wrapper of one that only pretends, or a link to it.
	hidesPretender bool
	// describedAs is the agent's name according to its metadata, in a refined plan.
	describedAs string
	// onGuest is set by Plan.OnGuest.
	onGuest bool
}

// Action returns what the step asks its agent for, in lower case: the value of its
// action parameter, or of option, the older name; reboot if there is none.
//
// Names that mean the same become one, so that a success is checked under each of
// them: reset and cycle are a reboot, disable is off. A device that
// cannot reboot a machine is asked for off instead, and one that can only reset it for reboot.
func (s Step) Action() string {
	action := actionReboot
	for _, p := range s.Params {
		if p.Key != keyAction && p.Key != keyOption {
			continue
		}
		if value := strings.ToLower(strings.TrimSpace(p.Value)); value != "" {
			action = value
		}
	}

	switch action {
	case "reset", "cycle":
		action = actionReboot
	case "disable":
		action = actionOff
	case "enable":
		action = actionOn
	}
	switch r := s.rule(); {
	case action != actionOff && action != actionReboot:
	case r.action != "":
		return r.action
	case r.powerOn && !s.MayPowerOn():
		return actionOff
	}
	return action
}

// cuts reports whether the step takes the node's access away.
func (s Step) cuts() bool {
	action := s.Action()
	return (action == actionOff || action == actionReboot) && s.rule().evidence != byNothing
}

// hasOutlet reports whether the step addresses a device that may be asked for the
// power of the node, or for its access.
func (s Step) hasOutlet() bool {
	by := s.rule().evidence
	return s.cuts() && !s.Command && (by == byStatus || by == byChange)
}

// reopens reports whether the servers can give the node its access back by the step's
// device, after the device has cut it.
func (s Step) reopens() bool {
	return s.hasOutlet() && !s.MayPowerOn() && !ownRegister[baseName(s.Agent)] && !s.MayMissGuest()
}

// Method is one way to fence a node. It succeeds only when every step does.
type Method struct {
	// Name is the method's name in nodes.ccs.
	Name string
	// Steps run in the order of Expand and are never empty in a validated Plan.
	Steps []Step
	// Power: when the method has succeeded the machine has lost its power, so
	// that it can come back only by booting. Otherwise only its access is cut off.
	Power bool
	// Refuted: the method has succeeded in this fence, and the machine has kept running. It is not run again.
	Refuted bool
}

// Plan is everything that fence_node may try for one node: its methods in the
// order of nodes.ccs, the first that succeeds wins.
type Plan struct {
	// Node is the victim's name in nodes.ccs.
	Node string
	// Methods is never empty in a validated Plan.
	Methods []Method
	// LoggedIn tells a rehearsal that the node is logged in: Watchdog is what it reports
	// now, and its sbd is pinged.
	LoggedIn bool
	// Urgent tells a rehearsal that it is part of a fence, so it cancels other rehearsals instead of waiting for them.
	Urgent bool
	// MayPing is called before each ping of the node's sbd, which is started only while the
	// permit is good. Nil allows every ping.
	MayPing func(context.Context) (Permit, error)
	// PingsEnd is until when a ping of a former master may erase a reset message. None is
	// written before.
	PingsEnd time.Time
	// Watchdog is the timeout of the armed watchdog that the node reported at login;
	// 0 if it reported none. Then no method that relies on the node's watchdog is run.
	Watchdog time.Duration
	// WatchdogWithdrawn tells a rehearsal that Watchdog is 0 for a pause of fencing, which is no fault.
	WatchdogWithdrawn bool
	// Expiry is the longest expiry time that the node was given at login, for the
	// same methods.
	Expiry time.Duration
	// MayBeSuspended: during this fence a hypervisor has reported the machine as off, and not as
	// on since. Then no method counts that only waits for a reset, or that finds the power already off.
	MayBeSuspended bool
	// Offs has the offs that earlier rounds of this fence have sent, by Outlet.Print; see Hooks.Off. It may be nil.
	Offs map[string]Off
	// Released: the node's locks may have moved, or could move without this round's proof, so a machine
	// that may be suspended is not started.
	Released bool
	// LeaveOff: the machine had logged out and was found off, so it is not started to prove its fence.
	LeaveOff bool
	// StillOff tells a power-on that a method has proved the fence, and that the machine has not been heard of since. Otherwise
	// it may run on another host; see Step.MayMissGuest.
	StillOff bool
	// MayReopen is asked right before Reopen starts an agent, as Hooks.Begin is in a fence. It may be nil.
	MayReopen func(context.Context) (Permit, error)
}

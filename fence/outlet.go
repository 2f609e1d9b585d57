package fence

import (
	"fmt"
	"hash/fnv"
	"slices"
	"strings"
)

// Outlet names the power of one machine at one device, as a step addresses it.
// Outlets are equal if and only if they are the same.
type Outlet struct {
	// Device is the device's name in fence.ccs.
	Device string
	// Plug is the step's plug or port, for people; empty if the device has one
	// machine only.
	Plug string
	// Print is a fingerprint of everything that decides which outlet is meant:
	// the agent and its parameters without secrets, actions and times. A changed
	// configuration thus addresses another outlet, of which nothing is known.
	Print string
}

// String returns device and plug.
func (o Outlet) String() string {
	if o.Plug == "" {
		return o.Device
	}
	return o.Device + "/" + o.Plug
}

// timingKeys lists parameters that do not decide which outlet is meant, most of them
// waiting times.
var timingKeys = map[string]bool{
	"delay": true, "power_timeout": true, "power_wait": true, "login_timeout": true, "shell_timeout": true,
	"retry_on": true, "verbose": true, "debug": true, "quiet": true, "method": true,
}

// Outlet returns the outlet that the step addresses. Two steps that write the same
// address in different ways have the same outlet.
func (s Step) Outlet() Outlet {
	o := Outlet{Device: s.Device}
	var lines []string
	for _, p := range s.Params {
		key := newerKey(p.Key)
		switch {
		case p.Secret, secretKey(key), timingKeys[key]:
			continue
		case key == keyAction, key == keyOption, key == keyVerify, IsDeclaration(key):
			continue
		case key == "plug":
			o.Plug = p.Value
		}
		lines = append(lines, key+"="+p.Value)
	}

	slices.Sort(lines)
	h := fnv.New64a()
	fmt.Fprintf(h, "%s\n%s\n%s", s.Device, s.Agent, strings.Join(slices.Compact(lines), "\n"))
	o.Print = fmt.Sprintf("%016x", h.Sum64())
	return o
}

// Print returns a fingerprint of the method's outlets, which changes when one is corrected or added.
func (m Method) Print() string {
	h := fnv.New64a()
	for _, s := range m.Steps {
		fmt.Fprintln(h, s.Outlet().Print)
	}
	return fmt.Sprintf("%016x", h.Sum64())
}

// newerKey returns the one spelling of a key that agents accept in several: lower
// case, underscores, and the newer name.
func newerKey(key string) string {
	key = strings.ReplaceAll(strings.ToLower(key), "-", "_")
	for _, a := range aliases {
		if key == a.older {
			return a.newer
		}
	}
	return key
}

// withAction returns the step with another action.
func (s Step) withAction(action string) Step {
	params := slices.DeleteFunc(slices.Clone(s.Params), func(p Param) bool { return p.Key == keyAction || p.Key == keyOption })
	s.Params = append(params, Param{Key: keyAction, Value: action})
	return s
}

// Expand returns the steps in the order in which they are run: first all that cut the
// node off, then all that switch it on again. A reboot becomes an off and an on, since
// only an off can be checked: some agents report a reboot as done when the device has
// accepted it. A machine with two feeds that are switched off and on one after the other
// never loses power, so no feed is switched on before all were off.
//
// The locks of the node may have moved when an on is run. So an on is left out if it could
// give the node its storage back, erase a reset message, or resume a suspended machine.
func (m Method) Expand() []Step {
	var steps, on []Step
	for _, s := range m.Steps {
		switch {
		case s.Action() == actionOn:
			if m.Sends(s) {
				on = append(on, s)
			}
		case s.Action() == actionReboot && s.MayPowerOn():
			steps = append(steps, s.withAction(actionOff))
			on = append(on, s.withAction(actionOn))
		default:
			steps = append(steps, s)
		}
	}
	return append(steps, on...)
}

// Sends reports whether a step of the method is run at all. Only an on may not be; see Expand.
func (m Method) Sends(s Step) bool {
	return s.Action() != actionOn || s.MayPowerOn() && (s.rule().evidence != byChange || m.switchesOff(s))
}

// switchesOff reports whether the method switches off the outlet that a step addresses, by this
// device or by another one with the same agent and address.
func (m Method) switchesOff(s Step) bool {
	return slices.ContainsFunc(m.Steps, func(off Step) bool {
		off.Device = s.Device
		return off.cuts() && off.Kind() == s.Kind() && off.Outlet() == s.Outlet()
	})
}

// Reboots reports whether the machine boots again after the method has fenced it. That is assumed of an
// operator and of a program of the site, since the lock servers cannot know what these do.
func (m Method) Reboots() bool {
	steps := m.Expand()
	if slices.ContainsFunc(steps, func(s Step) bool { return s.cuts() && s.MayPowerOn() }) {
		return slices.ContainsFunc(steps, func(s Step) bool { return s.Action() == actionOn && m.switchesOff(s) })
	}
	return slices.ContainsFunc(steps, func(s Step) bool {
		r := s.rule()
		return s.cuts() && (s.Command || r.restarts && r.stops == s.Stops())
	})
}

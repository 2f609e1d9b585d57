package fence

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// isPretender reports whether a program of this name reports a fence without touching a machine.
func isPretender(program string) bool {
	return baseName(program) == "fence_dummy" || baseName(program) == "true"
}

// Pretends reports whether the step's agent is known to report a fence without touching a machine. The agent behind
// a wrapper or a symbolic link is known only in a refined plan.
func (s Step) Pretends() bool { return isPretender(s.Agent) || s.hidesPretender }

// maxLinks bounds a chain of symbolic links, as the kernel does.
const maxLinks = 40

// linksToPretender looks at each name in a chain of symbolic links, since true may itself be a link to a multi-call binary.
func (r *Runner) linksToPretender(agent string) bool {
	program, err := lookPath(r.path(), agent)
	for i := 0; err == nil && i < maxLinks; i++ {
		if isPretender(program) {
			return true
		}
		dir, _ := filepath.Split(program)
		if program, err = os.Readlink(program); !filepath.IsAbs(program) {
			program = dir + program // Join would resolve ".." without regard to links
		}
	}
	return false
}

// controllers are agents of controllers that are part of a machine.
const controllers = `alom amt amt_ws drac idrac ilo ilo2 ilo3 ilo3_ssh ilo4 ilo4_ssh ilo5 ilo5_ssh ilo_mp ilo_ssh
	imm ipmilan ipmilanplus redfish rsa rsb`

// IsController reports whether the address of an agent's device alone says which machine is meant. Only some devices of
// fence_drac5 have plugs.
func IsController(agent string, hasPlug bool) bool {
	name, stock := strings.CutPrefix(baseName(agent), "fence_")
	return stock && (slices.Contains(strings.Fields(controllers), name) || name == "drac5" && !hasPlug)
}

// Void returns why the step must not be run, with the remedy; "" if it may. A step is void if its success could
// leave the node running: its agent only pretends, its outlet may be another node's, or its watchdog may stand still.
func (s Step) Void() string {
	switch {
	case s.Pretends():
		return fmt.Sprintf("the agent %s only pretends to fence: use the agent that fits the device", baseName(s.Agent))
	case s.SharedWith != "":
		return fmt.Sprintf("outlet %v is also that of node %s: correct the plug or the address", s.Outlet(), s.SharedWith)
	case s.onGuest && s.needsPhysical():
		return "the wait proves nothing for this node, since " + MayBePaused + ": " + NoProofRemedy
	}
	return ""
}

// RefutedText says why a method with Refuted is not run.
func RefutedText(node string) string {
	return fmt.Sprintf("node %s kept running after this method had succeeded, so an outlet is wrong or missing, or its watchdog does not work: "+
		"correct the method in the configuration, or switch the machine off and acknowledge that", node)
}

// IsVoid reports whether the method is refuted or has a void step. None of its steps is run then: the others may leave a power supply on.
func (m Method) IsVoid() bool {
	return m.Refuted || slices.ContainsFunc(m.Steps, func(s Step) bool { return s.Void() != "" })
}

// VoidAt returns Void of the step that addresses an outlet.
func (p Plan) VoidAt(o Outlet) string {
	for _, s := range p.Rehearsed() {
		if s.Outlet() == o {
			return s.Void()
		}
	}
	return ""
}

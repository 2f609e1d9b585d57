package fence

import (
	"errors"
	"fmt"
	"path"
	"strings"
)

// Actions of the fence agents that this package knows by name.
const (
	actionOff      = "off"
	actionOn       = "on"
	actionReboot   = "reboot"
	actionStatus   = "status"
	actionMonitor  = "monitor"
	actionMetadata = "metadata"
)

// maxName bounds agent names and parameter keys, in bytes.
const maxName = 255

// Validate reports everything that makes the plan unfit to run, all at once:
// no node name, no methods, and the faults of each method (see
// Method.Validate). A Runner refuses the same things, method by method; readers
// of the configuration call this so that the operator learns of them before a
// node has failed.
func (p Plan) Validate() error {
	errs := []error{p.check()}
	for _, m := range p.Methods {
		if err := m.Validate(p.Node); err != nil {
			errs = append(errs, fmt.Errorf("method %q: %w", m.Name, err))
		}
	}
	return errors.Join(errs...)
}

// check reports the faults that leave a plan with nothing to try.
func (p Plan) check() error {
	switch {
	case p.Node == "":
		return fmt.Errorf("%w: the plan names no node", ErrPlan)
	case badValue(p.Node):
		return fmt.Errorf("%w: node name %q cannot be sent to an agent", ErrPlan, p.Node)
	case len(p.Methods) == 0:
		return fmt.Errorf("%w: node %s has no fence method; add one to nodes.ccs", ErrPlan, p.Node)
	}
	return nil
}

// Validate reports why the method must not be used for node: it has no steps;
// none of its steps takes the node's access away; it reboots one outlet twice, which
// is most likely meant to be the other feed of the machine; it gives the node its
// access back; or an agent name or parameter cannot be passed on. No error text holds
// the value of a parameter other than the action.
func (m Method) Validate(node string) error {
	if len(m.Steps) == 0 {
		return fmt.Errorf("%w: it has no devices, so it would succeed without fencing; add a device or remove the method", ErrPlan)
	}

	var errs []error
	cuts := false
	rebooted := map[Outlet]bool{}
	for i, s := range m.Steps {
		if err := s.validate(node); err != nil {
			errs = append(errs, fmt.Errorf("%w: step %d, device %q: %w", ErrPlan, i+1, s.Device, err))
		}
		cuts = cuts || s.cuts()
		if !s.MayPowerOn() || s.Action() != actionReboot {
			continue
		}
		if rebooted[s.Outlet()] {
			errs = append(errs, fmt.Errorf("%w: it reboots outlet %v twice; a machine with two power supplies needs both of its outlets", ErrPlan, s.Outlet()))
		}
		rebooted[s.Outlet()] = true
	}

	if !cuts {
		errs = append(errs, fmt.Errorf("%w: none of its steps cuts the node off; one must ask for off or reboot", ErrPlan))
	}
	return errors.Join(errs...)
}

// validate reports why the agent of the step could not be run for node.
func (s Step) validate(node string) error {
	if err := checkAgent(s.Agent); err != nil {
		return err
	}
	if s.Timeout < 0 {
		return fmt.Errorf("its timeout %v is negative", s.Timeout)
	}
	if !validName(s.Action()) {
		return fmt.Errorf("its action %q is not a word", s.Action())
	}
	if _, err := s.verifyMode(); err != nil {
		return err
	}
	if s.Action() == actionOn && (s.AccessOnly || KindOf(s.Agent) == KindAccess && !FormerlyPower(s.Agent)) {
		return errors.New("it gives the node its access back while the machine still runs; remove the step")
	}
	if s.Command && !validName(node) {
		return fmt.Errorf("node name %q cannot be an argument", node)
	}
	_, err := s.input(node, s.Action())
	return err
}

// checkAgent refuses names that are not plainly one program: they come from a
// configuration file and end up in execve.
func checkAgent(agent string) error {
	bare := agent
	if path.IsAbs(agent) {
		if path.Clean(agent) != agent || agent == "/" {
			return fmt.Errorf("agent %q is not a clean path; write it without \".\", \"..\" and doubled slashes", agent)
		}
		bare = strings.ReplaceAll(agent[1:], "/", "")
	}
	if !validName(bare) {
		return fmt.Errorf("agent %q is not a program name; write a bare name or an absolute path of letters, digits, \".\", \"_\", \"-\" and \"+\"", agent)
	}
	return nil
}

// validName reports whether s is made of the characters that agent names,
// actions and parameter keys need, and does not look like a switch.
func validName(s string) bool {
	if s == "" || len(s) > maxName || s[0] == '-' || s == "." || s == ".." {
		return false
	}
	for i := range len(s) {
		c := s[i]
		switch {
		case 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z', '0' <= c && c <= '9':
		case strings.IndexByte("._-+", c) >= 0:
		default:
			return false
		}
	}
	return true
}

// badValue reports whether v cannot be sent as the value of a line.
func badValue(v string) bool { return strings.ContainsAny(v, "\n\r\x00") }

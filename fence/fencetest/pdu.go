package fencetest

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"lock_gulmd/fence/agents"
)

// pduMetadata lists a status action, so that a fencer checks an off with it.
const pduMetadata = `<?xml version="1.0" ?><resource-agent name="fence_sim_pdu"><parameters/><actions>` +
	`<action name="on"/><action name="off"/><action name="reboot"/><action name="status"/><action name="monitor"/><action name="metadata"/>` +
	`</actions></resource-agent>`

// PDU is a power strip for tests with real processes: a folder with one file for
// each outlet that is on, OUTLET.on. Several strips in one Rack feed machines.
type PDU struct{ Dir string }

// Rack is a folder of strips, one folder each. All outlets that feed a machine have
// its name, and it has power as long as one of them is on.
type Rack struct{ Dir string }

// PDU returns a strip of the rack, and creates it if necessary.
func (r Rack) PDU(name string) (PDU, error) {
	p := PDU{filepath.Join(r.Dir, name)}
	return p, os.MkdirAll(p.Dir, 0o755)
}

// Set switches an outlet on or off.
func (p PDU) Set(outlet string, on bool) error {
	file := filepath.Join(p.Dir, outlet+".on")
	if on {
		return os.WriteFile(file, nil, 0o644)
	}
	err := os.Remove(file)
	if os.IsNotExist(err) {
		return nil
	}
	return err
}

// On reports whether an outlet is on.
func (p PDU) On(outlet string) bool {
	_, err := os.Stat(filepath.Join(p.Dir, outlet+".on"))
	return err == nil
}

// Dark returns how often a machine was seen without any power right after one of
// its outlets was switched off.
func (r Rack) Dark(machine string) int {
	text, _ := os.ReadFile(filepath.Join(r.Dir, machine+".dark"))
	return strings.Count(string(text), "\n")
}

// countDark adds one to the count that Dark returns if the machine has no power.
func (r Rack) countDark(machine string) error {
	if on, err := filepath.Glob(filepath.Join(r.Dir, "*", machine+".on")); err != nil || len(on) > 0 {
		return err
	}

	f, err := os.OpenFile(filepath.Join(r.Dir, machine+".dark"), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = f.WriteString("dark\n")
	return err
}

// PDUMain is an agent for the strips of a rack. It reads action, plug and ip, the
// strip's folder, on standard input and returns the exit status. Its reboot is off
// and on at once, as on real strips.
func PDUMain(stdin io.Reader, stdout, stderr io.Writer) int {
	in := map[string]string{"action": "reboot"}
	err := agents.ReadInput(stdin, func(key, value string) error {
		in[key] = value
		return nil
	})
	code := agents.ExitError
	if err == nil {
		code, err = PDU{in["ip"]}.carryOut(in["action"], in["plug"], stdout)
	}
	if err != nil {
		fmt.Fprintf(stderr, "Failed: %v\n", err)
	}
	return code
}

// carryOut does one action on an outlet and returns the exit status.
func (p PDU) carryOut(action, outlet string, stdout io.Writer) (int, error) {
	if action == "metadata" {
		fmt.Fprintln(stdout, pduMetadata)
		return agents.ExitOK, nil
	}
	if info, err := os.Stat(p.Dir); err != nil || !info.IsDir() || outlet == "" {
		return agents.ExitError, fmt.Errorf("no strip %q with outlet %q", p.Dir, outlet)
	}

	wasOn := p.On(outlet)
	switch action {
	case "monitor":
		return agents.ExitOK, nil
	case "status":
		if wasOn {
			return agents.ExitOK, nil
		}
		return agents.ExitOff, nil
	case "on":
		return agents.ExitOK, p.Set(outlet, true)
	case "off", "reboot":
	default:
		return agents.ExitError, fmt.Errorf("action %q is not known", action)
	}

	if !wasOn {
		fmt.Fprintln(stdout, "Success: Already OFF")
	}
	err := p.Set(outlet, false)
	if err == nil {
		err = Rack{filepath.Dir(p.Dir)}.countDark(outlet)
	}
	if err == nil && action == "reboot" {
		err = p.Set(outlet, true)
	}
	if err != nil {
		return agents.ExitError, err
	}
	return agents.ExitOK, nil
}

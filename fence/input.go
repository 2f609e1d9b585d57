package fence

import (
	"fmt"
	"strings"
)

// Keys that the runner sends itself.
const (
	keyAction   = "action"
	keyOption   = "option"
	keyNodename = "nodename"
)

// keyVerify is read by the runner and not sent.
const keyVerify = "verify"

// verifyMode says whether an off is checked with a status action afterwards.
type verifyMode string

const (
	verifyAuto verifyMode = "auto"
	verifyYes  verifyMode = "yes"
	verifyNo   verifyMode = "no"
)

// verifyMode reads the step's verify parameter.
func (s Step) verifyMode() (verifyMode, error) {
	mode := verifyAuto
	for _, p := range s.Params {
		if p.Key != keyVerify {
			continue
		}
		switch mode = verifyMode(strings.ToLower(p.Value)); mode {
		case verifyAuto, verifyYes, verifyNo:
		default:
			return verifyAuto, fmt.Errorf("parameter verify is %q; write auto, yes or no", p.Value)
		}
	}
	return mode, nil
}

// aliases pairs the newer and the older name of the parameters that both
// generations of agents understand. When the configuration gives one, the other
// is added. The names of the action are not listed: both are always sent.
var aliases = []struct{ newer, older string }{
	{"ip", "ipaddr"},
	{"username", "login"},
	{"password", "passwd"},
	{"plug", "port"},
}

// input returns the lines that the step's agent gets for an action, in order: the step's
// own parameters, with action put in the place of any that they name and without those
// that are not sent; the missing halves of old and new key names; action and option;
// nodename.
//
// Two different values for what an agent may take as one parameter are refused:
// agents differ in which of them wins, and a wrong plug is a wrong machine. A nodename of the
// configuration is sent as it is: agents may know the victim by another name.
func (s Step) input(node, action string) ([]Param, error) {
	if action == actionMetadata {
		// No address, no plug, no node: an old agent that knows no metadata and falls
		// back to its default action then has nothing to act upon.
		return []Param{{Key: keyAction, Value: action}, {Key: keyOption, Value: action}}, nil
	}

	lines := make([]Param, 0, len(s.Params)+len(aliases)+3)
	at := make(map[string]int, len(s.Params)) // where in lines each key is
	for _, p := range s.Params {
		p, err := prepareParam(p, action)
		if err != nil {
			return nil, err
		}

		i, again := at[p.Key]
		switch {
		case again && lines[i].Value != p.Value:
			return nil, fmt.Errorf("parameter %s is given twice with different values", p.Key)
		case again:
			lines[i].Secret = lines[i].Secret || p.Secret
		case p.Key != keyVerify && !IsDeclaration(p.Key) && UnsentTo(s.Agent, p.Key, p.Value) == "":
			at[p.Key] = len(lines)
			lines = append(lines, p)
		}
	}

	lines, err := addAliases(lines, at)
	if err != nil {
		return nil, err
	}
	for _, p := range []Param{{Key: keyAction, Value: action}, {Key: keyOption, Value: action}, {Key: keyNodename, Value: node}} {
		if _, ok := at[p.Key]; !ok && (p.Key != keyNodename || wantsNodename(s.Agent, at)) {
			lines = append(lines, p)
		}
	}
	return lines, nil
}

// wantsNodename reports whether an agent is sent the name of the victim as nodename if the
// configuration sets none. set has the keys that it does set. fence_kdump means the addresses from
// which the node sends its message, fence_pve the host of a virtual machine, and fence_scsi takes
// nodename instead of the plug under which the node has registered.
func wantsNodename(agent string, set map[string]int) bool {
	switch baseName(agent) {
	case KdumpAgent, HypervisorAgent:
		return false
	case "fence_scsi":
		_, plug := set["plug"]
		_, port := set["port"]
		return !plug && !port
	}
	return true
}

// prepareParam checks that a parameter can be sent as one line. It returns it with
// the action that is asked for, and marked as secret if its key names a password.
func prepareParam(p Param, action string) (Param, error) {
	if !validName(p.Key) {
		return p, fmt.Errorf("parameter key %q is not a word", p.Key)
	}
	if badValue(p.Value) {
		return p, fmt.Errorf("the value of %s holds a newline or a zero byte; agents read one line per parameter", p.Key)
	}
	if p.Value == "" && newerKey(p.Key) == "plug" {
		return p, fmt.Errorf("the value of %s is empty, so it names no machine; correct it, or remove it if the device has one machine only", p.Key)
	}
	if p.Key == keyAction || p.Key == keyOption {
		p.Value = action
	}
	p.Secret = p.Secret || secretKey(p.Key)
	return p, nil
}

// addAliases adds the missing name of each parameter that has an older and a newer
// one. at says where in lines each key is.
func addAliases(lines []Param, at map[string]int) ([]Param, error) {
	for _, a := range aliases {
		n, hasNewer := at[a.newer]
		o, hasOlder := at[a.older]
		switch {
		case hasNewer && hasOlder:
			if lines[n].Value != lines[o].Value {
				return nil, fmt.Errorf("parameters %s and %s are aliases but have different values; keep %s", a.newer, a.older, a.newer)
			}
		case hasNewer:
			lines = append(lines, Param{Key: a.older, Value: lines[n].Value, Secret: lines[n].Secret})
		case hasOlder:
			lines = append(lines, Param{Key: a.newer, Value: lines[o].Value, Secret: lines[o].Secret})
		}
	}
	return lines, nil
}

// secretKey reports whether a key names a password. Such a value is secret even if
// the configuration does not say so. The scripts that print a password are no secret.
func secretKey(key string) bool {
	key = strings.ToLower(key)
	return strings.Contains(key, "passw") && !strings.HasSuffix(key, "script")
}

// encode renders parameters as an agent reads them.
func encode(lines []Param) string {
	var b strings.Builder
	for _, p := range lines {
		b.WriteString(p.Key)
		b.WriteByte('=')
		b.WriteString(p.Value)
		b.WriteByte('\n')
	}
	return b.String()
}

package ccs

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"lock_gulmd/fence"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/text"
)

// Bounds of a device's timeout in seconds.
const (
	defTimeout = 60
	minTimeout = 0.1
	maxTimeout = 3600
)

// maxSecretFile is the largest size in bytes of a file with a secret.
const maxSecretFile = 4096

// worldAccess are the permissions of other users, which files with secrets must not have.
const worldAccess = 0o007

// readDevices reads the section fence_devices.
func (l *loader) readDevices(top *section) {
	before := seen{}
	for _, it := range top.items {
		if it.sec == nil {
			l.fault(top.file, it.line, fmt.Sprintf("%q is a value, but devices are sections", it.key),
				fmt.Sprintf(`write %s { agent = "fence_..." ... }`, it.key))
			continue
		}
		l.checkName(top.file, "fence device", it.key, it.line, maxFenceName)
		d := l.readDevice(it.sec)
		if l.unique(before, top.file, "fence device", it.key, it.line) {
			l.cfg.Devices = append(l.cfg.Devices, d)
		}
	}
}

// readDevice reads one device.
func (l *loader) readDevice(s *section) Device {
	d := Device{Name: s.name, line: s.line, Timeout: defTimeout * time.Second}
	found := false
	keys := make([]string, 0, len(s.items))
	for _, it := range s.items {
		keys = append(keys, it.key)
		switch it.key {
		case "timeout":
			d.timeoutSet = true
			l.readTimeout(s, it, &d.Timeout)
		case "agent":
			found = true
			d.Agent = l.readAgent(s, it)
		}
	}
	d.proves = defaultProves(d.Agent)
	for _, it := range s.items {
		if it.key == "proves" {
			l.readProves(s, it, &d)
		}
	}
	d.Power = d.proves != wordAccess && fence.KindOf(d.Agent).Stops()

	if !found {
		cure := `write agent = "fence_ipmilan", or the agent that fits the device`
		if near := suggest("agent", keys); near != "" {
			cure = fmt.Sprintf("did you mean agent by %q?", near)
		}
		l.fault(s.file, s.line, fmt.Sprintf("the fence device %q has no agent", s.name), cure)
	}
	d.Params = l.readParams(s, d.Agent)
	return d
}

// readAgent reads the name of the agent's program. It need not be installed on this
// machine.
func (l *loader) readAgent(s *section, it item) string {
	if it.sec != nil {
		l.fault(s.file, it.line, `"agent" is a value, not a section`, `write agent = "fence_..."`)
		return ""
	}
	agent, ok := l.str(s, it)
	if !ok {
		return ""
	}

	switch {
	case strings.TrimSpace(agent) == "":
		l.fault(s.file, it.line, fmt.Sprintf("the agent of fence device %q is empty", s.name), `write agent = "fence_ipmilan", or the agent that fits the device`)
	case strings.ContainsAny(agent, " \t\r\n"):
		l.fault(s.file, it.line, fmt.Sprintf("the agent of fence device %q contains white space", s.name),
			"write only the executable's name; agents get parameters, no arguments")
	case isGluePlugin(agent):
		l.fault(s.file, it.line, fmt.Sprintf("the agent %q is a plug-in of cluster-glue, which has another interface", agent), glueCure(agent))
	case strings.Contains(agent, "/") && !filepath.IsAbs(agent):
		l.fault(s.file, it.line, fmt.Sprintf("the agent %q is a relative path", agent), "write a bare name or an absolute path")
	}
	return agent
}

// readTimeout reads the key timeout of a device or of one use of it.
func (l *loader) readTimeout(s *section, it item, to *time.Duration) {
	if it.sec != nil {
		l.fault(s.file, it.line, `"timeout" is a value, not a section`, "write timeout = 60")
		return
	}
	// It stands among parameters for the agent, where quotes do not matter.
	if seconds, err := strconv.ParseFloat(it.val.text, 64); it.val.kind == kindString && err == nil {
		it.val.kind, it.val.flt = kindFloat, seconds
	}
	if d, ok := l.duration(s, it, minTimeout, maxTimeout); ok {
		*to = d
	}
}

// readParams reads the parameters for an agent: every key except agent, timeout and
// proves. Each agent has its own keys, so none is refused here. The agent is empty where
// it is not known yet, in nodes.ccs.
func (l *loader) readParams(s *section, agent string) []Param {
	var params []Param
	before := make(map[string]item, len(s.items))
	for _, it := range s.items {
		name := it.key
		base := SecretOfFile(agent, it.key)
		if base != "" {
			name = base
		}

		if was, again := before[sameKey(name)]; again {
			text := fmt.Sprintf("%q is set twice, first on line %d", it.key, was.line)
			if was.key != it.key {
				text = fmt.Sprintf("%q sets the same as %q on line %d", it.key, was.key, was.line)
			}
			l.fault(s.file, it.line, text, "remove one of them")
			continue
		}
		before[sameKey(name)] = it

		if it.key == "agent" || it.key == "timeout" || it.key == "proves" {
			continue
		}
		if p, ok := l.readParam(s, it, base); ok {
			params = append(params, p)
		}
	}
	return params
}

// ownFile has the parameters of agents that name a file of the agent's own, although they
// look like the key for a file with a secret.
var ownFile = map[string]string{"fence_ibm_vpc": "token_file"}

// readParam reads one parameter; ok is false after a fault. If fileOf is not empty, the
// value is the path of a file with the secret of that key.
func (l *loader) readParam(s *section, it item, fileOf string) (p Param, ok bool) {
	hidden := isSecretParam(it)
	switch {
	case it.sec != nil:
		l.fault(s.file, it.line, fmt.Sprintf("the parameter %q of %q is a section", it.key, s.name), fmt.Sprintf("write %s = ...", it.key))
		return p, false
	case it.val.kind == kindArray:
		l.wrongType(s, it, "one value", `write several values as one string, such as "1,2"`)
		return p, false
	case hidden && it.val.kind != kindString:
		// 0123 is an octal number, and would be sent as 83.
		l.wrongType(s, it, "a string", "put it in 'single quotes'")
		return p, false
	case it.val.text == Redacted:
		l.fault(s.file, it.line, fmt.Sprintf("the value of %q is a placeholder for a redacted secret", it.key), "write the secret itself")
		return p, false
	case it.val.kind == kindString && strings.ContainsAny(it.val.text, "\r\n"):
		l.fault(s.file, it.line, fmt.Sprintf("the value of %q has several lines", it.key), "agents take one line; remove the line ends")
		return p, false
	}

	switch {
	case l.closed && (fileOf != "" || isSealed(it.val.text)):
		return Param{Key: cmp.Or(fileOf, it.key), Hidden: true, Secret: NewSecret(it.val.text)}, true
	case fileOf != "":
		text, ok := l.readSecretFile(s, it)
		return Param{Key: fileOf, Hidden: true, Secret: NewSecret(text)}, ok
	case isSealed(it.val.text):
		secret, ok := l.open(s, it)
		return Param{Key: it.key, Hidden: true, Secret: NewSecret(secret)}, ok
	case hidden:
		if _, again := l.plainSecrets[s.file]; !again {
			l.plainSecrets[s.file] = it.line
		}
		return Param{Key: it.key, Hidden: true, Secret: NewSecret(it.val.text)}, true
	}
	l.checkSentAsWritten(s, it)
	return Param{Key: it.key, Value: paramText(it.val)}, true
}

// paramText formats a value for an agent: strings unchanged, integers in decimal,
// fractions as written.
func paramText(v value) string {
	if v.kind == kindInt {
		return fmt.Sprint(v.num)
	}
	return v.text
}

// readSecretFile reads a secret from the file that a key names.
func (l *loader) readSecretFile(s *section, it item) (secret string, ok bool) {
	if it.val.kind != kindString || it.val.text == "" {
		l.wrongType(s, it, "the path of a file", fmt.Sprintf(`write %s = "secrets/pdu"`, it.key))
		return "", false
	}
	path := it.val.text
	if !filepath.IsAbs(path) {
		path = filepath.Join(l.dir, path)
	}
	secret, cure, err := secretFromFile(path)
	if err != nil && l.accepted {
		l.warn(s.file, it.line, fmt.Sprintf("this machine lacks the secret of %q: %v", it.key, err), cure)
		return "", true
	}
	if err != nil {
		l.fault(s.file, it.line, fmt.Sprintf("the secret of %q: %v", it.key, err), cure)
		return "", false
	}
	return secret, true
}

// secretFromFile reads a secret without the line end behind it. The error names the file
// and never quotes its content; cure is the remedy.
func secretFromFile(path string) (secret, cure string, err error) {
	info, err := os.Stat(path) // before opening: a pipe would block
	if err != nil {
		return "", "create it with mode 0600, or correct the path", err
	}
	if !info.Mode().IsRegular() {
		return "", "name an ordinary file", fmt.Errorf("%s is not a file", path)
	}
	if mode := info.Mode().Perm(); mode&worldAccess != 0 {
		return "", "run: chmod 600 " + text.Operands(path), fmt.Errorf("%s can be accessed by all users (mode %04o)", path, mode)
	}

	data, err := host.ReadFile(path, maxSecretFile)
	if errors.Is(err, host.ErrTooLarge) {
		return "", "put the secret alone on the first line", fmt.Errorf("%s has more than %d bytes", path, maxSecretFile)
	}
	if err != nil {
		return "", "run this as root, or as the lock server's user, which must own the file", err
	}
	if secret, err = DecodeSecret(data); err != nil {
		return "", "put the secret alone on the first line", fmt.Errorf("%s %w", path, err)
	}
	return secret, "", nil
}

// DecodeSecret returns the secret in a file of one line. Bytes that are not UTF-8 stay as they are.
// The error follows the name of the file, and never quotes its content.
func DecodeSecret(data []byte) (string, error) {
	text := strings.TrimRight(string(host.DecodeText(data)), "\r\n")
	switch {
	case text == "":
		return "", errors.New("is empty")
	case strings.ContainsAny(text, "\r\n"):
		return "", errors.New("has several lines")
	case strings.Contains(text, "\x00"), hasLostBytes(data, []byte(text)):
		return "", errors.New("is not text in UTF-8")
	}
	return text, nil
}

// hasLostBytes reports whether a decoder has replaced bytes that are invalid in their encoding. They may be part of a secret.
func hasLostBytes(data, text []byte) bool {
	replacement := []byte("\ufffd")
	return bytes.Contains(text, replacement) && !bytes.Contains(data, replacement)
}

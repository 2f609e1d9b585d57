package join

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/gulm_tool/internal/bundle"
	"lock_gulmd/cmd/internal/proc"
	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/text"
)

// account runs the lock server. The packages create it.
const account = "gulm"

// localHost is the machine, or the image of one, that joins.
type localHost struct {
	options
	hostname  string
	addresses []netip.Addr
	// image: root is not the running system, so nothing is started.
	image    bool
	warnings io.Writer
	// exposed are the warnings about secrets that were printed. The daemons' --check repeats them.
	exposed []string
	// step is called before each change, and its error counts as that of the change. Tests interrupt join with it.
	step func() error
}

func findHost(o options, warnings io.Writer) (*localHost, error) {
	h := &localHost{options: o, warnings: warnings, step: func() error { return nil }}
	var err error
	if h.root, err = filepath.Abs(o.root); o.root != "" && h.root != "/" {
		h.image = true
		name, _ := host.ReadFile(h.path("/etc/hostname"), host.MaxLine) // without it, --name is needed
		h.hostname = strings.TrimSpace(string(name))
		return h, err
	}
	if os.Geteuid() != 0 {
		return nil, reject("run it as root", "join writes to %s and starts services", ccs.DefaultDir)
	}
	h.root = "/"
	if h.hostname, err = os.Hostname(); err != nil {
		return nil, err
	}
	own, err := net.InterfaceAddrs()
	for _, a := range own {
		if prefix, err := netip.ParsePrefix(a.String()); err == nil {
			h.addresses = append(h.addresses, prefix.Addr())
		}
	}
	return h, err
}

func (h *localHost) path(parts ...string) string {
	return filepath.Join(h.root, filepath.Join(parts...))
}

// file returns the path of a file in /etc/gulm.
func (h *localHost) file(name string) string { return h.path(ccs.DefaultDir, name) }

// checkMachine rejects the bundle of another machine: with it, a fence would power off the wrong one. config is nil
// if the bundle has none.
func (h *localHost) checkMachine(b *bundle.Bundle, config *ccs.Config) error {
	hasAddress := slices.ContainsFunc(b.Addresses, func(a netip.Addr) bool { return slices.Contains(h.addresses, a.WithZone("")) })
	namesOther := false
	if config != nil {
		n, ok := config.NodeOf(h.hostname)
		namesOther = ok && n.Name != b.Machine
	}
	switch {
	case h.name == b.Machine, ccs.SameHost(h.hostname, b.Machine) && !namesOther:
	case hasAddress && !namesOther:
	default:
		return reject("use this machine's bundle; if this is the right machine, add --name "+text.ShellWord(b.Machine),
			"the bundle is for the machine %s %v, but this is %q", b.Machine, b.Addresses, h.hostname)
	}
	if !hasAddress && !h.image && len(b.Addresses) > 0 {
		fmt.Fprintf(h.warnings, "warning: this machine has none of the addresses %v, which %s gives it; "+
			"for a lock server behind 1:1 NAT, follow \"Lock servers behind NAT\" in networking.md\n", b.Addresses, ccs.NodesFile)
	}
	return nil
}

// owner returns the IDs of the lock server's account.
func (h *localHost) owner() (uid, gid int, err error) {
	user, err := proc.Users.Find(h.path("/"), account)
	if errors.Is(err, proc.ErrUnknownAccount) {
		return 0, 0, reject("install the package lock-gulmd", "%s has no user %s", h.path("/etc/passwd"), account)
	}
	return user.ID, user.Group, err
}

// findProgram looks in PATH, and in /usr/sbin, which su leaves out of it.
func findProgram(name, advice string) (string, error) {
	for _, candidate := range []string{name, "/usr/sbin/" + name} {
		if path, err := exec.LookPath(candidate); err == nil {
			return path, nil
		}
	}
	return "", reject(advice, "%s is not installed", name)
}

// run runs a program without the GULM_ variables, which services do not inherit either. Its messages become
// warnings, or part of the error.
func (h *localHost) run(program string, args ...string) error {
	var messages strings.Builder
	cmd := exec.Command(program, args...)
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "GULM_") })
	cmd.Stderr = &messages
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s %s: %w\n%s", filepath.Base(program), strings.Join(args, " "), err, strings.TrimSpace(messages.String()))
	}
	for line := range strings.Lines(messages.String()) {
		repeated := slices.ContainsFunc(h.exposed, func(warning string) bool { return strings.Contains(line, warning) })
		if strings.Contains(line, "warning") && !repeated {
			fmt.Fprintln(h.warnings, tool.Line(strings.TrimSpace(line)))
		}
	}
	return nil
}

func (h *localHost) warn(format string, args ...any) {
	fmt.Fprintf(h.warnings, "warning: %s\n", tool.Line(fmt.Sprintf(format, args...)))
}

// control runs systemctl for the machine.
func (h *localHost) control(systemctl string, args ...string) error {
	if h.image {
		args = append([]string{"--root=" + h.root}, args...)
	}
	return h.run(systemctl, args...)
}

// startServices enables and starts units, and returns those that were not running. It does not wait for them, since they
// wait for the other machines.
func (h *localHost) startServices(t *transaction, systemctl string, units []string) ([]string, error) {
	run := func(args ...string) error { return h.control(systemctl, args...) }
	for _, unit := range units {
		if run("is-enabled", unit) != nil {
			t.undo = append(t.undo, func() error {
				if run("is-enabled", unit) != nil {
					return nil
				}
				return run("disable", unit)
			})
		}
		if err := t.do(func() error { return run("enable", unit) }); err != nil {
			return nil, err
		}
	}
	if h.image {
		return nil, nil
	}
	started := slices.DeleteFunc(slices.Clone(units), func(unit string) bool { return run("is-active", unit) == nil })
	if err := t.do(func() error { return run(append([]string{"start", "--no-block"}, units...)...) }); err != nil {
		return nil, err
	}
	for _, unit := range units {
		if !slices.Contains(started, unit) {
			h.warn(`%s was already running, and may still use earlier settings: run "systemctl restart %[1]s"`, unit)
		}
	}
	return started, nil
}

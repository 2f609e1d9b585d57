package soak

import (
	"bufio"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/proto/host"
)

//go:embed boot.sh
var bootScript string

// bootTime is how long a machine takes from power-on to the start of its services.
const bootTime = time.Second

// machine is a machine of the cluster with namespaces of its own: its address, boot ID, firmware UUID, /run
// and disk. Each boot has new ones.
type machine struct {
	*localcluster.Machine
	s    *soak
	uuid string
	// image is the file of its data disk, and mountPoint where it is mounted. Both are empty without a lock server.
	image, mountPoint string
	services          []*managedService

	mu sync.Mutex
	// init keeps the namespaces. It is nil while the machine is down; no service has a process then.
	init *localcluster.Process
	// off is the state of its outlet. A machine that has crashed is down although the outlet is on.
	off bool
	// cuts counts the losses of power. A boot that was due before the last one is dropped.
	cuts int
	// fences counts how often the power switch has turned it off.
	fences int
	standing
}

// boot starts the machine and its services, unless it is up. The caller holds m.mu.
func (m *machine) boot() error {
	if m.init != nil {
		return nil
	}
	args := []string{"--net", "--mount", "sh", "-c", bootScript, "boot", m.IP, m.uuid}
	if m.image != "" {
		if err := awaitDetached(m.image); err != nil {
			return err
		}
		args = append(args, m.image, m.mountPoint)
	}
	cmd := exec.Command("unshare", args...)
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	init, err := m.Start(m.Name+"-boot", cmd)
	if err != nil {
		return err
	}
	if line, _ := bufio.NewReader(out).ReadString('\n'); line != "ready\n" {
		return fmt.Errorf("%s does not boot: %s", m.Name, init.Log())
	}
	m.init, m.booted = init, time.Now()
	for _, v := range m.services {
		err = errors.Join(err, v.launch())
	}
	return err
}

// bootAfter boots the machine after a delay, unless it loses power first. The caller holds m.mu.
func (m *machine) bootAfter(delay time.Duration) {
	cuts := m.cuts
	m.s.after(delay, func() error {
		m.mu.Lock()
		defer m.mu.Unlock()
		if m.cuts != cuts || m.off {
			return nil
		}
		defer m.s.logf("  %s has booted", m.Name)
		return m.boot()
	})
}

// halt is a loss of power: no packet leaves any more, and what was not synced is lost. The caller holds m.mu.
func (m *machine) halt() error {
	m.cuts++
	m.lostPower, m.booted = true, time.Time{}
	if m.init == nil {
		return nil
	}
	for _, v := range m.services {
		v.disown()
	}
	pids, err := m.signalAll(syscall.SIGSTOP)
	err = errors.Join(err, run("ip", "link", "delete", "dev", m.IP))
	if m.image != "" {
		err = errors.Join(err, dropUnsynced(m.path(m.mountPoint)))
	}
	for _, pid := range pids {
		_ = syscall.Kill(pid, syscall.SIGKILL) // it may have exited
	}
	// The launcher also knows processes that are still on their way into the namespaces.
	err = errors.Join(err, m.PowerCut())
	m.init = nil
	return err
}

// crash halts the machine while its outlet stays on. It boots by itself if reboot is set.
func (m *machine) crash(reboot bool) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.excused = true
	err := m.halt()
	if reboot {
		m.bootAfter(bootTime)
	}
	return err
}

// signalAll sends a signal to every process in the machine's namespaces, also to those that are forked meanwhile,
// and returns them. The caller holds m.mu, and the machine is up.
func (m *machine) signalAll(signal syscall.Signal) (pids []int, err error) {
	own, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/net", m.init.Pid()))
	for found := true; found && err == nil; {
		found = false
		var dirs []string
		dirs, err = host.ListProcesses("/proc")
		for _, dir := range dirs {
			pid, _ := strconv.Atoi(filepath.Base(dir))
			if ns, _ := os.Readlink(filepath.Join(dir, "ns/net")); ns == own && !slices.Contains(pids, pid) {
				_ = syscall.Kill(pid, signal) // it may have exited
				pids, found = append(pids, pid), true
			}
		}
	}
	return pids, err
}

// signal sends a signal to all processes of the machine, if it is up.
func (m *machine) signal(signal syscall.Signal) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.init == nil {
		return nil
	}
	_, err := m.signalAll(signal)
	return err
}

// path returns the name by which this process reaches a file of the machine. The caller holds m.mu, and the
// machine is up.
func (m *machine) path(name string) string {
	return fmt.Sprintf("/proc/%d/root%s", m.init.Pid(), name)
}

// withFile calls do with the result of path, and keeps the machine up meanwhile.
func (m *machine) withFile(name string, do func(path string) error) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.init == nil {
		return fmt.Errorf("%s is down", m.Name)
	}
	return do(m.path(name))
}

func (m *machine) writeFile(name, text string) error {
	return m.withFile(name, func(path string) error { return os.WriteFile(path, []byte(text), 0o600) })
}

// enter returns a copy of a command that runs on the machine. The caller holds m.mu, and the machine is up.
func (m *machine) enter(ctx context.Context, template *exec.Cmd) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "nsenter", append([]string{"--target", strconv.Itoa(m.init.Pid()), "--net", "--mount", "--"}, template.Args...)...)
	cmd.Env = slices.Clone(template.Env)
	return cmd
}

func (m *machine) fenceCount() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.fences
}

// checkUp returns an error unless the machine is powered on and has booted.
func (m *machine) checkUp() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case m.off:
		return fmt.Errorf("%s is powered off", m.Name)
	case m.init == nil:
		return fmt.Errorf("%s is down", m.Name)
	}
	return nil
}

// service returns the service of a role, nil if the machine has none.
func (m *machine) service(role string) *managedService {
	for _, v := range m.services {
		if v.role == role {
			return v
		}
	}
	return nil
}

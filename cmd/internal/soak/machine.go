package soak

import (
	"bufio"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"lock_gulmd/cmd/internal/localcluster"
	"lock_gulmd/fence/procstat"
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
	// image is the file of its data disk, and mountPoint where it is mounted. Both are empty for a node.
	image, mountPoint string
	services          []*service

	mu sync.Mutex
	// init keeps the namespaces. It is nil while the machine is down; no service has a process then.
	init *localcluster.Process
	// off is the state of its outlet. A machine that has crashed is down although the outlet is on.
	off bool
	// cuts counts the losses of power. A boot that was due before the last one is dropped.
	cuts int
	// fences counts how often the power switch has turned it off.
	fences int
	// excused is set from a fault of the machine itself until the cluster has recovered. It may be fenced then.
	excused bool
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
	m.init = init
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
		dirs, err = procstat.List("/proc")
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

// excuse records that the machine has a fault of its own, or no longer has.
func (m *machine) excuse(excused bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.excused = excused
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

// nodeCommand returns the command of a node daemon that is given only these servers. A second --servers would
// add to the launcher's list.
func (m *machine) nodeCommand(servers string) *exec.Cmd {
	cmd := m.NodeCommand()
	cmd.Args[slices.Index(cmd.Args, "--servers")+1] = servers
	return cmd
}

// service returns the service of a role, nil if the machine has none.
func (m *machine) service(role string) *service {
	for _, v := range m.services {
		if v.role == role {
			return v
		}
	}
	return nil
}

// partition makes the sandbox drop all packets between m and others, and returns what undoes that.
func (m *machine) partition(others ...*machine) (heal func() error, err error) {
	rules := func(verb string) error {
		var batch strings.Builder
		for _, other := range others {
			fmt.Fprintf(&batch, "rule %[1]s from %[2]s to %[3]s blackhole\nrule %[1]s from %[3]s to %[2]s blackhole\n", verb, m.IP, other.IP)
		}
		return run("sh", "-c", `printf %s "$0" | ip -batch -`, batch.String())
	}
	return func() error { return rules("delete") }, rules("add")
}

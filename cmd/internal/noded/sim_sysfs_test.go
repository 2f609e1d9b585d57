package noded

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	kerneldlm "lock_gulmd/client/kernel"
	nodelogin "lock_gulmd/client/machine"
	"lock_gulmd/cmd/internal/noded/storageprobe"
	"lock_gulmd/proto/timing"
)

// The simulated kernels are compared with real ones in sim_contract_test.go. This file has their configfs and sysfs.

// Directories of a kernel.
const (
	dlmCluster = "/sys/kernel/config/dlm/cluster"
	dlmComms   = dlmCluster + "/comms"
	dlmNodes   = dlmCluster + "/spaces/" + mountedSpace + "/nodes"
	dlmSpace   = "/sys/kernel/dlm/" + mountedSpace
	gfs2Dir    = "/sys/fs/gfs2/sim:" + mountedSpace
)

// kernels are those of a room. One mutex guards all that is in them.
type kernels struct {
	room *room
	// isNew: they are of Linux 7.3, and otherwise of 6.12.
	isNew bool

	mu sync.Mutex
	// changed is signalled for each change.
	changed *sync.Cond
	// byNumber has the newest boot of each member.
	byNumber map[int]*simKernel
	// broken has the machines whose DLMs reach no other.
	broken map[string]bool
	// grants stands in for the tokens, which a kernel does not get.
	grants uint64
}

// simKernel is the kernel of one boot, with at most one lockspace.
type simKernel struct {
	*kernels
	machine *machine
	// number is 0 until a node daemon has told it.
	number int
	files  map[string]string
	// dirs has the serial number of each directory, and fresh the members that no start has taken yet.
	dirs    map[string]int
	serial  int
	fresh   map[int]bool
	dmesg   []string
	uevents []kerneldlm.Event
	// space is nil unless the file system is mounted, or is being mounted or unmounted.
	space  *lockspace
	plocks plocks
	// repairedAt is when the storage works again after a withdrawal. No mount begins before.
	repairedAt time.Time
}

// newKernel returns nil if the machines have no DLM.
func (all *kernels) newKernel(m *machine) *simKernel {
	if all == nil {
		return nil
	}
	k := &simKernel{kernels: all, machine: m, files: map[string]string{}, dirs: map[string]int{}, fresh: map[int]bool{}}
	for _, dir := range []string{path.Dir(dlmCluster), path.Dir(dlmSpace), path.Dir(gfs2Dir), "/proc/sys/net/sctp", "/proc/sys/kernel"} {
		k.dirs[dir] = 1
	}
	context.AfterFunc(m.ctx, all.wake)
	return k
}

func (all *kernels) wake() {
	if all != nil {
		all.change(func() {})
	}
}

func (all *kernels) change(do func()) {
	all.mu.Lock()
	defer all.mu.Unlock()
	do()
	all.changed.Broadcast()
}

func (k *simKernel) runs() bool { return k.machine.ctx.Err() == nil && !k.machine.standsStill() }

func (k *simKernel) reaches(other *simKernel) bool {
	return other.runs() && (other == k || !k.broken[k.machine.name] && !k.broken[other.machine.name])
}

// await returns true when the kernel runs and ok holds, and false when its boot ends. The caller holds mu.
func (k *simKernel) await(ok func() bool) bool {
	for k.machine.ctx.Err() == nil {
		if k.runs() && ok() {
			return true
		}
		k.changed.Wait()
	}
	return false
}

// pause releases mu for a time, or until ctx ends, and then waits until the kernel runs. It returns false when the boot has ended.
func (k *simKernel) pause(ctx context.Context, d time.Duration) bool {
	k.changed.Broadcast()
	k.mu.Unlock()
	timing.Sleep(ctx, d)
	k.mu.Lock()
	return k.await(func() bool { return true })
}

// spawn runs a thread of the kernel, which holds mu except while it waits.
func (k *simKernel) spawn(thread func()) { k.room.running.Go(func() { k.change(thread) }) }

func (k *simKernel) say(format string, args ...any) {
	line := "dlm: " + mountedSpace + ": " + fmt.Sprintf(format, args...)
	k.dmesg = append(k.dmesg, line)
	k.room.log.Debug(line, "host", k.machine.name)
}

// fault reports what a real kernel does not forgive.
func (k *simKernel) fault(format string, args ...any) {
	if k.machine.ctx.Err() == nil {
		k.room.t.Errorf("kernel of %s: %s", k.machine.name, fmt.Sprintf(format, args...))
		k.room.operator.gaveUp.Store(true)
	}
}

func (k *simKernel) below(dir string) (names []string) {
	for other := range k.dirs {
		if path.Dir(other) == dir {
			names = append(names, path.Base(other))
		}
	}
	slices.Sort(names)
	return names
}

func (k *simKernel) remove(dir string) {
	isInside := func(p string) bool { return p == dir || strings.HasPrefix(p, dir+"/") }
	maps.DeleteFunc(k.dirs, func(p string, _ int) bool { return isInside(p) })
	maps.DeleteFunc(k.files, func(p, _ string) bool { return isInside(p) })
}

// commOf returns the serial number of the entry in comms that has a nodeid, 0 for none.
func (k *simKernel) commOf(number int) int {
	if dir := fmt.Sprint(dlmComms, "/", number); k.files[dir+"/nodeid"] == path.Base(dir) {
		return k.dirs[dir]
	}
	return 0
}

// system is a kernel as one process of the node daemon sees it. It implements kerneldlm.System.
type system struct {
	*simKernel
	process daemonKernel
}

// call makes a system call, which may fail.
func (s system) call(do func() error) error {
	if err := s.process.callError(); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return do()
}

func (s system) ReadFile(name string) (text string, _ error) {
	err := s.call(func() error {
		var exists bool
		switch text, exists = s.files[name]; {
		case name == dlmSpace+"/recover_status" && s.space != nil:
			text = strconv.FormatInt(int64(s.space.status), 16)
		case !exists:
			return syscall.ENOENT
		}
		return nil
	})
	return text, err
}

func (s system) Open(name string) (io.ReadCloser, error) {
	text, err := s.ReadFile(name)
	return io.NopCloser(strings.NewReader(text)), err
}

func (s system) ReadDir(dir string) (names []string, _ error) {
	err := s.call(func() error {
		if s.dirs[dir] == 0 {
			return syscall.ENOENT
		}
		names = s.below(dir)
		return nil
	})
	return names, err
}

func (s system) Mkdir(dir string) error {
	return s.call(func() error {
		if s.dirs[dir] != 0 {
			return syscall.EEXIST
		}
		if s.dirs[path.Dir(dir)] == 0 {
			return syscall.ENOENT
		}
		s.serial++
		s.dirs[dir] = s.serial
		switch number, _ := strconv.Atoi(path.Base(dir)); {
		case dir == dlmCluster:
			s.dirs[dlmComms], s.dirs[dlmCluster+"/spaces"] = 1, 1
			s.files[dlmCluster+"/log_info"], s.files[dlmCluster+"/protocol"] = "1", "0"
		case path.Dir(dir) == dlmComms:
			if s.files[dir+"/nodeid"] = "-1"; s.isNew {
				s.files[dir+"/nodeid"] = path.Base(dir)
			}
		case dir == path.Dir(dlmNodes):
			s.dirs[dlmNodes] = 1
		case path.Dir(dir) == dlmNodes:
			if s.fresh[number] = true; s.isNew {
				s.files[dir+"/release_recover"] = "0"
			}
		}
		return nil
	})
}

func (s system) Rmdir(dir string) error {
	return s.call(func() error {
		if s.dirs[dir] == 0 {
			return syscall.ENOENT
		}
		if dir == path.Dir(dlmNodes) && len(s.below(dlmNodes)) > 0 {
			return syscall.ENOTEMPTY
		}
		if number, _ := strconv.Atoi(path.Base(dir)); s.files[dir+"/release_recover"] == "1" && s.space != nil {
			s.space.withdrawals[number] = true
		}
		s.remove(dir)
		return nil
	})
}

func (s system) WriteFile(name, value string) error {
	return s.call(func() error {
		dir, key := path.Dir(name), path.Base(name)
		switch {
		case s.dirs[dir] == 0 || key == "release_recover" && !s.isNew:
			return syscall.ENOENT
		case name == dlmCluster+"/protocol" && s.space != nil:
			return syscall.EBUSY
		case dir == dlmSpace:
			s.space.tell(key, value)
		case key == "nodeid" && s.isNew: // the name of the directory counts
			s.files[name] = path.Base(dir)
		case key == "local":
			s.number, _ = strconv.Atoi(path.Base(dir))
			s.byNumber[s.number] = s.simKernel
		default:
			s.files[name] = value
		}
		s.changed.Broadcast()
		return nil
	})
}

func (s system) Log() (lines []string, _ error) {
	err := s.call(func() error {
		lines = slices.Clone(s.dmesg)
		return nil
	})
	return lines, err
}

// Events loses what comes while no daemon listens.
func (s system) Events(ctx context.Context, handle func(kerneldlm.Event)) error {
	if err := s.call(func() error { s.uevents = []kerneldlm.Event{{}}; return nil }); err != nil {
		return err
	}
	defer context.AfterFunc(ctx, s.wake)()
	for {
		s.mu.Lock()
		runs := s.await(func() bool { return len(s.uevents) > 0 || ctx.Err() != nil })
		if !runs || ctx.Err() != nil || s.process.alive.Err() != nil {
			s.mu.Unlock()
			return net.ErrClosed
		}
		e := s.uevents[0]
		s.uevents = s.uevents[1:]
		s.mu.Unlock()
		handle(e)
	}
}

func (s system) Ping(ctx context.Context, addresses []netip.Addr, within time.Duration) (answered []netip.Addr, _ error) {
	err := s.call(func() error {
		answered = slices.DeleteFunc(slices.Clone(addresses), func(address netip.Addr) bool {
			m := s.room.machine(s.room.cluster.HostAt(address))
			return !s.room.managesLocks() && (m == nil || !s.reaches(m.kernel))
		})
		return nil
	})
	if err == nil && len(answered) < len(addresses) {
		timing.Sleep(ctx, within)
	}
	return answered, err
}

func (s system) CheckPort(ctx context.Context, _ nodelogin.KernelDLM, address netip.Addr, within time.Duration) error {
	answered, err := s.Ping(ctx, []netip.Addr{address}, within)
	if err == nil && len(answered) == 0 {
		return errors.New("no answer")
	}
	return err
}

func (s system) LoadSCTP() error { return nil }

func (s system) Monotonic() time.Duration { return s.process.Uptime() }

func (s system) Listen(member int) (net.Listener, error) {
	if err := s.process.callError(); err != nil {
		return nil, err
	}
	return s.machine.host.Listen(fmt.Sprint("dlm", member))
}

func (s system) DropCaches(string) <-chan error {
	result := make(chan error, 1)
	result <- s.call(func() error {
		if s.space != nil {
			s.space.dropCaches()
		}
		return nil
	})
	return result
}

// openDLM implements kernel.
func (k processKernel) openDLM(s *Settings, showWaits func([]nodelogin.NodeWait), log *slog.Logger) (dlmControl, error) {
	if k.kernel == nil {
		return nil, nil
	}
	dlm, err := openSystemDLM(s, system{k.kernel, k.daemonKernel}, showWaits, log)
	if err != nil {
		return nil, err
	}
	d := &mortalDLM{dlmControl: dlm, kernel: k.kernel, leaves: make(chan struct{}, 1), left: make(chan struct{})}
	context.AfterFunc(k.alive, d.Leave) // the goroutines of a killed daemon must not write its files
	return d, nil
}

// watchStorage implements kernel. The probe is a process.
func (processKernel) watchStorage(context.Context, storageprobe.Config) {}

// mortalDLM is that of a process which can be killed.
type mortalDLM struct {
	dlmControl
	kernel       *simKernel
	leaves, left chan struct{}
}

// Leave lets a second caller wait on a channel. Simulated time stands still during the wait for a sync.Once.
func (d *mortalDLM) Leave() {
	select {
	case d.leaves <- struct{}{}:
		d.dlmControl.Leave()
		close(d.left)
	case <-d.left:
	}
}

func (d *mortalDLM) Close() {
	d.Leave()
	d.dlmControl.Close()
}

// Err excuses a machine that asks for its fence, if another member has failed in the middle of a recovery.
func (d *mortalDLM) Err() error {
	err, k := d.dlmControl.Err(), d.kernel
	if err != nil && locked(&k.mu, func() bool { return k.space != nil && k.space.hasLostSlot() }) {
		k.machine.failsItself.Store(true)
		k.room.excuse(k.machine.name, "slot unknown")
	}
	return err
}

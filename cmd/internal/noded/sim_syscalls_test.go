package noded

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/proc"
	"lock_gulmd/proto/timing"
)

// failures says which system calls of a node daemon fail.
type failures struct {
	mu  sync.Mutex
	rnd *rand.Rand
	// oneIn is 1 if all do.
	oneIn int
	// isolates: those that connect to a lock server fail too.
	isolates bool
	// files: so do those that name a file in the run directory or the last good settings.
	files bool
}

func (m *machine) callFails() bool {
	f := m.failures.Load()
	if f == nil {
		return false
	}
	fails := locked(&f.mu, func() bool { return f.rnd.IntN(f.oneIn) == 0 })
	m.setLink(fails)
	return fails
}

// link is a symbolic link in the node daemon's path to its files. Applications and checks do not pass it.
type link struct {
	mu     sync.Mutex
	target string
}

// linkedRunDir is the run directory as the node daemon names it.
func (m *machine) linkedRunDir() string {
	return filepath.Join(m.runDir+".link", filepath.Base(m.runDir))
}

// setLink makes the link a loop if calls for files are to fail. They then do until another kind of call succeeds.
func (m *machine) setLink(fails bool) {
	m.link.mu.Lock()
	defer m.link.mu.Unlock()
	path, target := filepath.Dir(m.linkedRunDir()), "."
	if f := m.failures.Load(); fails && f != nil && f.files {
		target = path
	}
	if target != m.link.target {
		m.link.target = target
		if err := errors.Join(os.Symlink(target, path+".new"), os.Rename(path+".new", path)); err != nil {
			m.sim.t.Errorf("%v", err)
		}
	}
}

// callError returns the error of a system call that is about to be made, nil for none. A killed process makes none.
func (k daemonKernel) callError() error {
	if k.alive.Err() == nil && k.callFails() {
		return syscall.EMFILE
	}
	return k.alive.Err()
}

// dialer returns what a node daemon connects to the lock servers with.
func (k daemonKernel) dialer() func(context.Context, string) (net.Conn, error) {
	dial := k.sim.cluster.Dialer(k.host.Name())
	return func(ctx context.Context, address string) (net.Conn, error) {
		if f := k.failures.Load(); f != nil && f.isolates && k.callFails() {
			return nil, syscall.EMFILE
		}
		return dial(ctx, address)
	}
}

// looks are the answers of proc.Linux about a running process.
type looks struct {
	isAlive          bool
	signal, awaitEnd error
	// unknown is why there are none.
	unknown error
}

// failedLooks returns what the real code answers if it can open no file. The simulated kernel passes that on, so that a wrong conclusion
// from such a failure shows here too.
var failedLooks = sync.OnceValue(func() looks {
	self, err := jobtree.Self()
	if err != nil {
		return looks{unknown: err}
	}
	var l looks
	var done sync.Mutex // a channel would belong to the first caller's bubble, and let its time pass
	done.Lock()
	go func() {
		defer done.Unlock()
		runtime.LockOSThread() // for good, so that the thread ends with its filter
		if l.unknown = denyOpen(); l.unknown != nil {
			return
		}
		k := proc.Linux{}
		l.isAlive, l.signal = k.IsAlive(self), k.Signal(self, 0)
		_, l.awaitEnd = k.AwaitEnd(context.Background(), proc.Process{PID: self.PID, Started: self.Started})
	}()
	return locked(&done, func() looks { return l })
})

// denyOpen leaves the calling thread without free descriptors.
func denyOpen() error {
	const load, jumpIfEqual, answer = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, unix.BPF_RET | unix.BPF_K
	program := []unix.SockFilter{
		{Code: load},
		{Code: jumpIfEqual, K: unix.SYS_OPENAT, Jf: 1},
		{Code: answer, K: unix.SECCOMP_RET_ERRNO | uint32(unix.EMFILE)},
		{Code: answer, K: unix.SECCOMP_RET_ALLOW},
	}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}
	filter := &unix.SockFprog{Len: uint16(len(program)), Filter: &program[0]}
	if _, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, 0, uintptr(unsafe.Pointer(filter))); errno != 0 {
		return errno
	}
	return nil
}

// passes is breaks for a defect of one node that holds up the others for as long as it lasts.
func passes(cause func(*room, step) *defect) func(*room, step) bool {
	return func(w *room, s step) bool {
		if s.length == 0 {
			s.length = anyOrder(s.rnd, time.Second/2, 20*time.Second)
		}
		return breaks(cause)(w, s)
	}
}

// failSystemCalls lasts for one boot at most. Half of the steps restart the node daemon, which makes most kinds of call only then.
func (w *room) failSystemCalls(s step) *defect {
	m := w.live(s.node)
	if m == nil || failedLooks().unknown != nil {
		return nil
	}
	f := &failures{rnd: rand.New(rand.NewPCG(s.choices, 1)), oneIn: oneOf(s.rnd, 1, 2, 10), isolates: s.choices%4 == 1, files: s.choices%4 >= 2}
	set := func(f *failures) {
		m.failures.Store(f)
		m.setLink(true)
	}
	if f.files {
		w.hit("calls for files fail")
		m.hadFileErrors.Store(true)
		w.running.Go(func() { w.excuseLackOfFiles(m) })
	}
	if set(f); s.rnd.IntN(2) == 0 {
		m.killDaemon()
	}
	return &defect{at: []string{m.name}, isolates: f.isolates, apply: func() { set(f) }, undo: func() { set(nil) }}
}

// excuseLackOfFiles leaves a node daemon that runs without an excuse, except during possible log loss.
func (w *room) excuseLackOfFiles(m *machine) {
	for timing.Sleep(m.ctx, 100*ms) {
		if f := m.failures.Load(); f != nil && f.files && (m.serving() == nil || w.isInDoubt()) {
			w.excuse(m.name, "run directory unreadable")
		}
	}
}

// fillRunDirectory lets no file at the top of a run directory be replaced, as if that had no inodes left. Only root could mount a small
// file system, so a directory takes the name of each temporary file. Half of the steps restart the node daemon.
func (w *room) fillRunDirectory(s step) *defect {
	m := w.live(s.node)
	if m == nil {
		return nil
	}
	entries, _ := os.ReadDir(m.runDir) // it is gone after a reboot
	obstacles := []string{filepath.Join(m.runDir, "fcntl-mounts.new")}
	for _, e := range entries {
		if e.Type().IsRegular() {
			obstacles = append(obstacles, filepath.Join(m.runDir, e.Name()+".new"))
		}
	}
	fill := func() {
		for _, dir := range obstacles {
			if os.Mkdir(dir, 0o700) == nil {
				_ = os.Mkdir(filepath.Join(dir, "content"), 0o700) // or the daemon would remove it
			}
		}
	}
	if fill(); s.rnd.IntN(2) == 0 {
		m.killDaemon()
	}
	return &defect{at: []string{m.name}, apply: fill, undo: func() {
		for _, dir := range obstacles {
			_ = os.RemoveAll(dir) // a leftover fails a later check
		}
	}}
}

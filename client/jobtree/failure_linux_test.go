//go:build e2e

package jobtree

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"lock_gulmd/cmd/proctest"
)

// failable are the system calls with which a job is examined and signalled, and an error that each may have.
var failable = map[uint32]unix.Errno{
	unix.SYS_OPENAT: unix.EMFILE, unix.SYS_READ: unix.ENOMEM, unix.SYS_GETDENTS64: unix.ENOMEM, unix.SYS_READLINKAT: unix.ENOMEM,
	unix.SYS_PIDFD_OPEN: unix.ENFILE, unix.SYS_PIDFD_SEND_SIGNAL: unix.ENOMEM, unix.SYS_MKDIRAT: unix.ENOMEM,
}

// fault is the failure of the system call with a number, counted from 0. If it lasts, all later ones fail too.
type fault struct {
	call  int
	lasts bool
}

// eachFault calls test with each step-th system call, until that returns false.
func eachFault(step int, test func(fault) (happened bool)) {
	for _, lasts := range []bool{false, true} {
		for f := (fault{lasts: lasts}); test(f); {
			f.call += step
		}
	}
}

// during runs do on a thread of its own, whose system calls the kernel submits to this one; see seccomp_unotify(2). It returns false
// if do has made too few for the fault.
func (f fault) during(t *testing.T, do func()) (happened bool) {
	t.Helper()
	var done [2]int
	must(t, unix.Pipe2(done[:], unix.O_CLOEXEC))
	defer unix.Close(done[0])
	var listener int
	filtered, finished := make(chan error), make(chan struct{})
	go func() {
		defer close(finished)
		defer unix.Close(done[1])
		runtime.LockOSThread() // for good, so that the thread ends with its filter
		var err error
		listener, err = filterThread()
		filtered <- err
		if err == nil {
			do()
		}
	}()
	if err := <-filtered; err != nil {
		proctest.Missing(t, "seccomp notifications: %v", err)
	}
	defer unix.Close(listener)
	for calls := 0; ; {
		ready := []unix.PollFd{{Fd: int32(listener), Events: unix.POLLIN}, {Fd: int32(done[0]), Events: unix.POLLIN}}
		_, _ = unix.Poll(ready, -1) // a signal interrupts it
		if ready[1].Revents != 0 {
			<-finished
			return calls > f.call
		}
		if ready[0].Revents&unix.POLLIN != 0 && answerCall(listener, calls == f.call || f.lasts && calls > f.call) {
			calls++
		}
	}
}

// filterThread returns the descriptor on which the failable calls of this thread arrive.
func filterThread() (listener int, err error) {
	program := []unix.SockFilter{{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}} // loads the call's number
	for number := range failable {
		program = append(program,
			unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: number, Jf: 1},
			unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_USER_NOTIF})
	}
	program = append(program, unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW})
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return 0, err
	}
	filter := &unix.SockFprog{Len: uint16(len(program)), Filter: &program[0]}
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_NEW_LISTENER, uintptr(unsafe.Pointer(filter)))
	if errno != 0 {
		return 0, errno
	}
	return int(fd), nil
}

// answerCall returns false if a signal has interrupted the call, which then comes again.
func answerCall(listener int, fails bool) bool {
	var call struct {
		id        uint64
		_, _      uint32
		number, _ uint32
		_         [7]uint64
	}
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(listener), unix.SECCOMP_IOCTL_NOTIF_RECV, uintptr(unsafe.Pointer(&call))); errno != 0 {
		return false
	}
	answer := struct {
		id, _ uint64
		errno int32
		flags uint32
	}{id: call.id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
	if fails {
		answer.errno, answer.flags = -int32(failable[call.number]), 0
	}
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(listener), unix.SECCOMP_IOCTL_NOTIF_SEND, uintptr(unsafe.Pointer(&answer)))
	return errno == 0
}

// jobKind is a job with one worker, which only one thing connects with it.
type jobKind struct {
	// script has %s for the worker.
	script string
	// stays: the command keeps running. only: it is the only member.
	stays, only bool
	// adopted: the job is that of a coprocess, and the script is its caller.
	adopted bool
}

var jobKinds = map[string]jobKind{
	"command":      {script: "exec %s", stays: true},
	"command only": {script: "exec %s", stays: true, only: true},
	"child":        {script: "setsid env -i %s >/dev/null 3>&- & wait", stays: true},
	"known orphan": {script: "env -i %s >/dev/null 3>&- & wait"},
	"descriptor":   {script: "setsid %s >/dev/null & wait"},
	"stream":       {script: "setsid %s 3>&- & wait"},
	"caller":       {script: "env -i %s & wait", stays: true, adopted: true},
	"dead caller":  {script: "env -i %s & wait", adopted: true},
}

// forEachKind runs a test whose registry tends nothing by itself.
func forEachKind(t *testing.T, test func(*rig, jobKind)) {
	t.Helper()
	for name, kind := range jobKinds {
		t.Run(name, func(t *testing.T) {
			inBothModes(t, func(r *rig) {
				r.Close()
				r.t.Cleanup(func() {
					r.Signal("s", syscall.SIGKILL)
					r.finish()
				})
				test(r, kind)
			})
		})
	}
}

// startKind starts a job that also has a daemon.
func (r *rig) startKind(kind jobKind, name string) (e *entry, worker, daemon Process) {
	r.t.Helper()
	script := "setsid -f " + sleeper("daemon"+name) + " >/dev/null 3>&-; " + fmt.Sprintf(kind.script, sleeper(name))
	var cmd *exec.Cmd
	if kind.adopted {
		cmd = r.startCaller(script, name)
	} else {
		_, cmd = r.start(script)
	}
	e, worker, daemon = r.of("s")[0], r.process(name), r.process("daemon"+name)
	e.Only = kind.only
	r.Search([]string{"s"})
	e.Follow()
	if !kind.stays {
		must(r.t, cmd.Process.Kill())
		_ = cmd.Wait() // it is killed
	}
	return e, worker, daemon
}

// startCaller starts a script with a coprocess, which adopts it once its worker runs.
func (r *rig) startCaller(script, worker string) *exec.Cmd {
	r.t.Helper()
	cmd := exec.Command("sh", "-c", sleeper("owner"+worker)+" & "+script)
	cmd.Dir = r.work
	must(r.t, cmd.Start())
	r.t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	r.process(worker)
	j := New(r.process("owner"+worker), os.Geteuid())
	proctest.Eventually(r.t, func() string { // its environment cannot be read until its exec is complete
		if err := j.AdoptParent(); err != nil {
			return err.Error()
		}
		return ""
	})
	why, err := r.Add(j, []string{"s"}, 0, r.noCgroup)
	must(r.t, err)
	if why != r.noCgroup {
		proctest.Missing(r.t, "a writable cgroup2: %s", why)
	}
	return cmd
}

// finish waits for the end of the jobs, and removes them.
func (r *rig) finish() {
	r.t.Helper()
	r.wantKeepers()
	proctest.Eventually(r.t, func() string {
		if r.Clean("s"); r.Has("s") {
			return "a job is left"
		}
		return ""
	})
}

func TestFailedCall_EndsNoJobAndForgetsNoMember(t *testing.T) {
	forEachKind(t, func(r *rig, kind jobKind) {
		e, worker, daemon := r.startKind(kind, "p")
		known := slices.Clone(e.Known)
		eachFault(proctest.Size(11, 1), func(f fault) bool {
			e.restUntil, e.Doomed = time.Time{}, nil
			var done, alive bool
			var doomed []Process
			var failed error
			happened := f.during(r.t, func() {
				e.Follow()
				_, done = r.Keepers("s")
				doomed, failed = r.DoomAll("s")
				alive = worker.Alive()
			})
			if done || !alive || !slices.Equal(e.Known, known) {
				r.t.Fatalf("%+v: done %v, alive %v, known %v, before %v", f, done, alive, e.Known, known)
			}
			if failed == nil && !slices.Contains(doomed, worker) || slices.Contains(e.Doomed, daemon) || e.AllDoomed {
				r.t.Fatalf("%+v: doomed %v, %v; the worker is %v", f, doomed, failed, worker)
			}
			return happened && f.call < 300 // the rest is a search through other processes
		})
	})
}

func TestFailedCall_LetsNoProcessEscapeAKill(t *testing.T) {
	forEachKind(t, func(r *rig, kind jobKind) {
		eachFault(proctest.Size(11, 1), func(f fault) bool {
			e, worker, daemon := r.startKind(kind, fmt.Sprintf("p%d%v", f.call, f.lasts))
			happened := f.during(r.t, func() { r.Signal("s", syscall.SIGKILL) })
			r.finish()
			if worker.Alive() || !f.lasts && !daemon.Alive() {
				r.t.Fatalf("%+v: worker alive %v, daemon alive %v, job %+v", f, worker.Alive(), daemon.Alive(), e.Job)
			}
			end(r.t, daemon)
			return happened
		})
	})
}

func TestFailedCall_HidesNoVictimFromItsReport(t *testing.T) {
	forEachKind(t, func(r *rig, kind jobKind) {
		e, _, _ := r.startKind(kind, "p")
		eachFault(1, func(f fault) bool {
			e.Condemned = false
			var got []Condemned
			happened := f.during(r.t, func() { got = r.Condemn("s", func(string, time.Duration) bool { return true }) })
			if len(got) != 1 {
				r.t.Fatalf("%+v: condemned %v", f, got)
			}
			return happened
		})
	})
}

func TestFailedCall_SearchOverlooksNoOrphan(t *testing.T) {
	self, err := Self()
	must(t, err)
	j := New(self, os.Geteuid())
	held := createFile(t, t.TempDir()+"/held")
	orphan := startSleep(t, j.Mark(nil), held)
	eachFault(proctest.Size(61, 3), func(f fault) bool {
		unaware := *j
		var done, found, failed bool
		happened := f.during(t, func() { _, done = unaware.Keepers() })
		f.during(t, func() {
			FindHolders([]Descriptor{{Suffix: held.Name(), Found: func(n Named) { found = n.Process == orphan }, Failed: func() { failed = true }}})
		})
		if done || !found && !failed {
			t.Fatalf("%+v: the job is done: %v; the holder is found: %v", f, done, found)
		}
		return happened
	})
}

func TestFailedCall_CountsAsNoSignal(t *testing.T) {
	eachFault(1, func(f fault) bool {
		p := startSleep(t, nil)
		var err error
		happened := f.during(t, func() { err = p.Signal(syscall.SIGKILL) })
		if err == nil {
			awaitExit(t, []Process{p})
		} else if !happened {
			t.Fatal(err)
		}
		return happened
	})
}

func TestFailedCall_StartsNoJobWithLessTracking(t *testing.T) {
	inBothModes(t, func(r *rig) {
		want, _ := r.start("exec sleep 1000")
		command := r.of("s")[0].Root
		r.Close()
		r.t.Cleanup(func() {
			end(r.t, command)
			r.finish()
		})
		eachFault(1, func(f fault) bool {
			j := New(r.self, os.Geteuid())
			var why string
			var err error
			happened := f.during(r.t, func() {
				if why, err = r.Add(j, []string{"other"}, 0, r.noCgroup); err == nil {
					err = r.Started(j.ID, r.self, command.PID)
				}
			})
			e := r.of("other")[0]
			if isComplete := why == r.noCgroup && e.Root == command && slices.Equal(e.Streams, want.Streams); !isComplete && !IsTransient(err) {
				r.t.Fatalf("%+v: %+v, without a cgroup for %q: %v", f, e.Job, why, err)
			}
			must(r.t, r.Drop(j.ID, r.self))
			return happened
		})
	})
}

func TestFailedCall_LosesNoJobAtARestart(t *testing.T) {
	r := newFallbackRig(t)
	r.add(r.self, 0)
	eachFault(1, func(f fault) bool {
		var next *Registry
		var err error
		happened := f.during(t, func() { next, err = Open(r.dir, r.log) })
		if err == nil {
			next.Close()
			if !next.Has("s") {
				t.Fatalf("%+v: the job is lost", f)
			}
		}
		return happened
	})
}

// With the mount option hidepid, /proc has no entry for a living process.
func TestConfirmGone_AsksTheKernelItself(t *testing.T) {
	const abovePIDMax = 1<<22 + 1
	for pid, want := range map[int]bool{os.Getpid(): false, 1: false, 0: true, abovePIDMax: true} {
		if err := confirmGone(pid); errors.Is(err, errGone) != want {
			t.Errorf("process %d: %v", pid, err)
		}
	}
}

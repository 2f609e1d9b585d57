//go:build e2e

package jobtree

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"syscall"
	"testing"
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
}

var jobKinds = map[string]jobKind{
	"command":      {script: "exec %s", stays: true},
	"command only": {script: "exec %s", stays: true, only: true},
	"child":        {script: "setsid env -i %s & wait", stays: true},
	"orphan":       {script: "setsid env -i %s & wait"},
}

func forEachKind(t *testing.T, test func(*rig, jobKind)) {
	t.Helper()
	for name, kind := range jobKinds {
		t.Run(name, func(t *testing.T) { inBothModes(t, func(r *rig) { test(r, kind) }) })
	}
}

func (r *rig) startKind(kind jobKind, name string) (tree *Tree, worker Process) {
	r.t.Helper()
	tree = r.start(fmt.Sprintf(kind.script, sleeper(name)))
	tree.Only, worker = kind.only, r.process(name)
	tree.Survey()
	if !kind.stays {
		end(r.t, tree.Root)
	}
	return tree, worker
}

func TestFailedCall_EndsNoJobAndForgetsNoMember(t *testing.T) {
	forEachKind(t, func(r *rig, kind jobKind) {
		tree, worker := r.startKind(kind, "p")
		known := slices.Clone(tree.Known)
		eachFault(1, func(f fault) bool {
			var s Survey
			var alive bool
			happened := f.during(r.t, func() { s, alive = tree.Survey(), worker.Alive() })
			if s.IsEmpty() || s.Err == nil && !s.Has(worker) || !alive || !slices.Equal(tree.Known, known) {
				r.t.Fatalf("%+v: %+v, alive %v, known %v, before %v", f, s, alive, tree.Known, known)
			}
			return happened
		})
	})
}

func TestFailedCall_LetsNoProcessEscapeAKill(t *testing.T) {
	forEachKind(t, func(r *rig, kind jobKind) {
		eachFault(proctest.Size(11, 1), func(f fault) bool {
			tree, worker := r.startKind(kind, fmt.Sprintf("p%d%v", f.call, f.lasts))
			happened := f.during(r.t, func() { tree.KillOnce() })
			if err := tree.KillAndWait(); err != nil || worker.Alive() {
				r.t.Fatalf("%+v: worker alive %v, job %+v: %v", f, worker.Alive(), tree, err)
			}
			return happened
		})
	})
}

func TestFailedCall_HidesNoHolderIfItPasses(t *testing.T) {
	holder, path := startHolder(t)
	for f, happened := (fault{}), true; happened; f.call += proctest.Size(61, 3) {
		var found []Process
		happened = f.during(t, func() { found = holders(Descriptor{Suffix: path}) })
		if !slices.Contains(found, holder) {
			t.Fatalf("%+v: found %v, want %v", f, found, holder)
		}
	}
}

func TestFailedCall_CountsAsNoSignal(t *testing.T) {
	eachFault(1, func(f fault) bool {
		p := startSleep(t)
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
	r, tree := newRig(t, true), &Tree{}
	command := r.run(sleeper("child")+" & wait", nil)
	child := r.process("child")
	r.place(tree, Placement{Owner: r.self, UID: os.Geteuid()})
	eachFault(1, func(f fault) bool {
		must(t, tree.Unplace())
		*tree = Tree{}
		var err error
		happened := f.during(t, func() {
			if err = tree.Started(r.self, command.PID); err == nil {
				err = tree.Place(Placement{ID: rand.Text(), Owner: r.self, UID: os.Geteuid(), Record: func() error { return nil }})
			}
		})
		if isComplete := err == nil && tree.IsRootInside() && string(r.cgroupOf(child)) == tree.Cgroup; !isComplete && !IsTransient(err) {
			t.Fatalf("%+v: %+v: %v", f, tree, err)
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

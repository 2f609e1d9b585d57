package runcmd

import (
	"encoding/json"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/tool"
)

// A job with a lease or a maximum run time needs a process that outlives its command: to start its guard, and to report that it was
// killed. So gulm_tool stays as the parent. It executes its own command line again, and that child logs in and becomes the command
// like any other job. The parent is no part of the job, and the node daemon never signals it.

const (
	// killedBy plus the number of a signal is the status that a shell shows for a process which that signal has ended.
	killedBy = 128
	// remainsPatience is how long the parent waits for the rest of a job that has got SIGKILL. That saves the guard a search, and all
	// guards of a machine would search at once.
	remainsPatience = 3 * time.Second
	// firstRealtime and lastRealtime are the real-time signals that no C library reserves.
	firstRealtime, lastRealtime = syscall.Signal(35), syscall.Signal(64)
)

// parent is gulm_tool as the parent of a command.
type parent struct {
	child int
	// line is the socket on which the child sends its terms.
	line *os.File
	// reaper is this process if all its descendants belong to the job, and zero otherwise.
	reaper jobtree.Process
	// guard is nil until the child has the lock.
	guard *Guard
	// spare is nil from then on, and for a job without a lease.
	spare *Guard
	// exits gets SIGCHLD, and passed the signals for the child.
	exits, passed chan os.Signal
	// revivals ticks once the job has a guard process.
	revivals <-chan time.Time
}

// runAsParent runs this command line in a child, and ends as that does. waited is the part of --wait that is over. withSpare
// starts the guard while the child waits.
func runAsParent(waited time.Duration, withSpare bool) error {
	runtime.LockOSThread() // the child is killed when this thread exits
	p := &parent{exits: make(chan os.Signal, 1), passed: make(chan os.Signal, lastRealtime)}
	signal.Notify(p.exits, syscall.SIGCHLD)
	signal.Notify(p.passed, passedSignals()...)
	if err := p.start(waited); err != nil {
		return failed(fmt.Errorf("cannot start a second process, which a job with a lease or --max-time needs: %w", err))
	}
	if withSpare {
		p.spare = newSpare()
	}
	status := p.await()
	p.spare.Discard()
	killed := p.guard != nil && p.guard.Killed()
	if p.revivals != nil {
		p.dismissGuard(killed && status.Signal() == syscall.SIGKILL)
	}
	return endAs(status, killed)
}

// passedSignals are those by which one process asks something of another. A signal that the caller ignores, as under nohup, must
// stay ignored for the command to inherit that.
func passedSignals() []os.Signal {
	all := []os.Signal{
		syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGABRT, syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGALRM, syscall.SIGTERM,
		syscall.SIGCONT, syscall.SIGWINCH, syscall.SIGPWR,
	}
	for s := firstRealtime; s <= lastRealtime; s++ {
		all = append(all, s)
	}
	return slices.DeleteFunc(all, signal.Ignored)
}

func (p *parent) start(waited time.Duration) error {
	// Children from before the exec of gulm_tool, or their orphans, could not be told from the job's.
	if older, err := jobtree.Children(os.Getpid()); err == nil && len(older) == 0 && unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) == nil {
		p.reaper, _ = jobtree.Self() // zero after an error
	}
	line, its, err := NewLine()
	if err != nil {
		return err
	}
	defer its.Close()
	p.line = line
	// It keeps its number, since the command is to inherit all descriptors of the caller under theirs.
	if _, err := unix.FcntlInt(its.Fd(), unix.F_SETFD, 0); err != nil {
		return err
	}
	env := append(os.Environ(), fmt.Sprintf("%s=%d %d", parentVariable, its.Fd(), waited))
	p.child, err = syscall.ForkExec(Binary, os.Args, &syscall.ProcAttr{
		Env: env, Files: []uintptr{0, 1, 2}, Sys: &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL},
	})
	return err
}

// await passes signals on until the child has exited. One goroutine signals and reaps, so no signal hits a reused PID.
func (p *parent) await() syscall.WaitStatus {
	registered := make(chan Terms, 1)
	go func() { // it ends at the child's exec or exit
		var terms Terms
		if json.NewDecoder(p.line).Decode(&terms) == nil {
			registered <- terms
		}
	}()
	for {
		select {
		case terms := <-registered:
			p.startGuard(terms)
		case <-p.revivals:
			p.guard.Revive()
		case s := <-p.passed:
			if s, ok := s.(syscall.Signal); ok {
				_ = syscall.Kill(p.child, s) // a command under sudo may be out of reach
			}
		case <-p.exits:
			if status, exited := p.reap(); exited {
				return status
			}
		}
	}
}

// startGuard answers the child with the text of an error, "" for none.
func (p *parent) startGuard(terms Terms) {
	terms.Reaper = p.reaper
	answer := ""
	spare := p.spare
	p.spare = nil
	if terms.Lease == 0 && terms.MaxTime == 0 { // the login has shown that the expected lease does not apply
		spare.Discard()
	} else if started, err := Start(terms, spare); err == nil {
		p.guard = started
	} else {
		answer = err.Error()
	}
	if p.guard != nil && terms.Lease != 0 {
		p.revivals = time.Tick(RevivePeriod)
	}
	_ = json.NewEncoder(p.line).Encode(answer) // the child may have been killed
}

// reap reaps all children that have exited, and reports whether the command is among them.
func (p *parent) reap() (command syscall.WaitStatus, exited bool) {
	for {
		var status syscall.WaitStatus
		switch pid, _ := syscall.Wait4(-1, &status, syscall.WNOHANG, nil); {
		case pid <= 0:
			return command, exited
		case pid == p.child:
			command, exited = status, true
		case p.guard != nil:
			p.guard.Reaped(pid)
		case p.spare != nil:
			p.spare.Reaped(pid)
		}
	}
}

// dismissGuard stops the guard, unless the command may have left processes behind. dying says that those are being killed.
func (p *parent) dismissGuard(dying bool) {
	patience := time.After(remainsPatience)
	for dying = dying && p.reaper != (jobtree.Process{}); !p.isJobOver(); p.reap() {
		if !dying && p.guard.Leave() {
			return
		}
		exits := p.exits
		if !dying { // a guard that cannot start must not set the pace
			exits = nil
		}
		select {
		case <-exits:
		case <-p.revivals:
		case <-patience:
			dying = false
		}
	}
	p.guard.Stop()
}

func (p *parent) isJobOver() bool {
	left, err := jobtree.Children(os.Getpid())
	isOfJob := func(pid int) bool { return pid != p.guard.PID() }
	return p.reaper != (jobtree.Process{}) && err == nil && !slices.ContainsFunc(left, isOfJob)
}

// endAs ends as the command has, except that a killed job never seems to have succeeded. systemd takes an end by SIGTERM for a success,
// so that becomes an exit status too.
func endAs(command syscall.WaitStatus, killed bool) error {
	status := command.ExitStatus()
	switch {
	case killed && (status == 0 || command.Signal() == syscall.SIGTERM):
		status = ExitKilled
	case command.Signaled():
		raise(command.Signal())
		status = killedBy + int(command.Signal()) // the init of a container cannot end itself by a signal
	case status == 0:
		return nil
	}
	return &tool.StatusError{Status: status, Err: fmt.Errorf("the job has ended with status %d", status), Silent: true}
}

// raise ends this process by a signal, without a core file. A shell stops its script only for a child that SIGINT has ended.
func raise(s syscall.Signal) {
	_ = unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0)
	// signal.Reset would leave the handler of the Go runtime, which ignores some signals and prints its stacks for others.
	var defaultAction [4]uint64
	const maskBytes = 8
	_, _, _ = unix.RawSyscall6(unix.SYS_RT_SIGACTION, uintptr(s), uintptr(unsafe.Pointer(&defaultAction)), 0, maskBytes, 0, 0)
	_ = unix.Tgkill(os.Getpid(), unix.Gettid(), s)
}

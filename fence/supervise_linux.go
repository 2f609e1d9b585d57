package fence

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"syscall"
	"time"

	"lock_gulmd/proto/host"
)

// Files that a supervisor is given besides the agent's own three.
const (
	stopFile    = 3 // ends when the agent is to be ended
	verdictFile = 4 // takes the verdict
)

const (
	sweepPause = 5 * time.Millisecond
	sweepLimit = 5 * time.Second
)

// Supervise runs one agent and does not return, if this process was started to
// do so by a Runner whose Supervisor is this program; else it returns at once.
// Every program that sets Runner.Supervisor to SelfSupervisor calls it before
// anything else.
//
// It is a process of its own for three reasons. Only a process that does nothing
// else can adopt orphans (a subreaper), and so find the children of an agent
// that left its process group. It looks at the clock right before it starts the
// agent, so that a caller that was stopped for long after it had decided to fence
// does not fence a later incarnation of the node. And it ends the agent at its time
// limit even if its caller is stopped, or gone.
func Supervise() {
	if len(os.Args) < 4 || os.Args[0] != superviseName {
		return
	}
	syscall.CloseOnExec(stopFile)
	syscall.CloseOnExec(verdictFile)
	v := supervise(os.Args[1], os.Args[2], os.Args[3:])
	_, _ = io.WriteString(os.NewFile(verdictFile, "verdict"), v.encode())
	os.Exit(0)
}

// supervise runs an agent, given as its program and arguments, until it ends, until the caller closes the stop file or
// until limit has passed, and kills all its descendants. until is when the permit
// expires; both are nanoseconds as text.
func supervise(until, limit string, args []string) *verdict {
	// The agent gets a signal when the thread that started it ends.
	runtime.LockOSThread()

	permitUntil, untilErr := strconv.ParseInt(until, 10, 64)
	timeout, limitErr := strconv.ParseInt(limit, 10, 64)
	if err := errors.Join(untilErr, limitErr); err != nil {
		return notStarted(err)
	}
	const setChildSubreaper = 36 // PR_SET_CHILD_SUBREAPER of prctl(2)
	if _, _, errno := syscall.Syscall(syscall.SYS_PRCTL, setChildSubreaper, 1, 0); errno != 0 {
		return notStarted(fmt.Errorf("cannot adopt orphaned processes: %w", errno))
	}

	stop := make(chan struct{})
	go func() {
		_, _ = io.Copy(io.Discard, os.NewFile(stopFile, "stop"))
		close(stop)
	}()
	agent, err := startAgent(Permit{until: time.Duration(permitUntil)}, args)
	if err != nil {
		return notStarted(err)
	}
	ended := make(chan struct{})
	go func() {
		awaitExit(agent)
		close(ended)
	}()

	killed := ""
	select {
	case <-ended:
	case <-stop:
		killed = verdictStop
	case <-time.After(time.Duration(timeout)):
		killed = verdictLimit
	}
	s := sweeper{self: os.Getpid(), agent: agent, strays: map[int]bool{}}
	s.sweep()
	return s.verdict(killed)
}

// startAgent starts an agent in a process group of its own while the permit is
// good.
func startAgent(permit Permit, args []string) (pid int, err error) {
	err = retryWhileBusy(func() error {
		if overdue := permit.overdue(); overdue > 0 {
			return errPermitExpired(overdue)
		}
		pid, err = syscall.ForkExec(args[0], args, &syscall.ProcAttr{
			Dir: "/", Env: os.Environ(), Files: []uintptr{0, 1, 2},
			Sys: &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL},
		})
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("start %s: %w", args[0], err)
	}
	return pid, nil
}

// sweeper kills and collects all descendants of this process: the agent, and all
// processes that it started.
type sweeper struct {
	self, agent int
	collected   bool               // the agent has ended and was collected
	status      syscall.WaitStatus // of the agent, once collected
	strays      map[int]bool       // killed outside of the agent's group
	left        int                // running at the last look
}

// sweep kills and collects descendants until none is left, or for sweepLimit.
// Children of a killed process become children of this one, so that none is missed.
func (s *sweeper) sweep() {
	for end := time.Now().Add(sweepLimit); ; time.Sleep(sweepPause) {
		// Also after the agent has ended: until it is collected, its number means its
		// group.
		if !s.collected {
			_ = syscall.Kill(-s.agent, syscall.SIGKILL)
		}

		children := s.children()
		s.left = 0
		for pid, stat := range children {
			if stat.Ended() {
				s.collect(pid)
				continue
			}
			s.left++
			if stat.Group != s.agent {
				s.strays[pid] = true
			}
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}

		if len(children) == 0 || time.Now().After(end) {
			return
		}
	}
}

// collect reaps a child and keeps the exit status if it is the agent.
func (s *sweeper) collect(pid int) {
	var status syscall.WaitStatus
	if got, _ := syscall.Wait4(pid, &status, syscall.WNOHANG, nil); got == pid && pid == s.agent {
		s.status = status
		s.collected = true
	}
}

// children returns the children of this process by their number.
func (s *sweeper) children() map[int]host.ProcessStat {
	found := map[int]host.ProcessStat{}
	dirs, _ := host.ListProcesses("/proc")
	for _, dir := range dirs {
		stat, err := host.ReadProcess(dir)
		if err != nil || stat.Parent != s.self {
			continue // gone, or another process's child
		}
		if pid, err := strconv.Atoi(filepath.Base(dir)); err == nil {
			found[pid] = stat
		}
	}
	return found
}

// verdict returns how the agent ended. killed is why the supervisor killed it, empty
// if it ended by itself.
func (s *sweeper) verdict(killed string) *verdict {
	v := &verdict{kind: killed, strays: len(s.strays), stuck: s.left}
	switch {
	case killed != "":
	case s.collected && s.status.Exited():
		v.kind = verdictExit
		v.code = s.status.ExitStatus()
	case s.collected && s.status.Signaled():
		v.kind = verdictSignal
		v.code = int(s.status.Signal())
	default:
		v.kind = verdictStop
	}
	return v
}

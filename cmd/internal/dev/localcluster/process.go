package localcluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"
)

// outputDelay is how long the output of a process that has exited may be kept open by its children.
const outputDelay = time.Second

// Process is a child process that leads a process group of its own.
type Process struct {
	Name string
	// Cmd has the arguments and the pid, and ProcessState once Done is closed.
	Cmd *exec.Cmd

	machine *Machine // nil if it belongs to none
	log     string
	done    chan struct{}
	err     error // of Cmd.Wait; set before done is closed
}

// Start starts a command under a name. Standard output and standard error, unless the command has set them, are
// appended to LogPath(name).
func (c *Cluster) Start(name string, cmd *exec.Cmd) (*Process, error) { return c.start(nil, name, cmd) }

func (c *Cluster) start(m *Machine, name string, cmd *exec.Cmd) (*Process, error) {
	p := &Process{Name: name, Cmd: cmd, machine: m, log: c.LogPath(name), done: make(chan struct{})}
	log, err := os.OpenFile(p.log, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	defer func() { _ = log.Close() }() // the child has its own descriptor
	if cmd.Stdout == nil {
		cmd.Stdout = log
	}
	if cmd.Stderr == nil {
		cmd.Stderr = log
	}
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Setpgid, cmd.SysProcAttr.Pdeathsig = true, syscall.SIGKILL
	cmd.WaitDelay = outputDelay

	// The lock is held over the start, so that Close and PowerCut miss no process.
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, fmt.Errorf("start %s: the local cluster is closed", name)
	}
	started := make(chan error)
	go p.run(started)
	if err := <-started; err != nil {
		return nil, fmt.Errorf("start %s: %w", name, err)
	}
	c.procs[name] = p
	c.started = append(slices.DeleteFunc(c.started, func(old *Process) bool { return !old.Running() }), p)
	return p, nil
}

// run starts the process and waits for it on one thread: Pdeathsig is sent when the thread that forked exits.
func (p *Process) run(started chan<- error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	defer close(p.done)
	err := p.Cmd.Start()
	started <- err
	if err == nil {
		p.err = p.Cmd.Wait()
	}
}

// Process returns the newest process of a name, nil if there is none.
func (c *Cluster) Process(name string) *Process {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.procs[name]
}

// Pid returns the ID of the process and of its group.
func (p *Process) Pid() int { return p.Cmd.Process.Pid }

// Done is closed when the process has exited.
func (p *Process) Done() <-chan struct{} { return p.done }

// Running reports whether the process was started and has not exited. p may be nil.
func (p *Process) Running() bool {
	if p == nil {
		return false
	}
	select {
	case <-p.done:
		return false
	default:
		return true
	}
}

// Log returns the output of all processes of this name so far, or the reason why it cannot be read.
func (p *Process) Log() string {
	text, err := os.ReadFile(p.log)
	if err != nil {
		return err.Error()
	}
	return string(text)
}

// Signal sends a signal to the process, not to its group. The error is os.ErrProcessDone if it has exited.
func (p *Process) Signal(s syscall.Signal) error { return p.Cmd.Process.Signal(s) }

// Wait waits for the process to exit. The error wraps an *exec.ExitError unless its exit status is 0, or the
// context's error.
func (p *Process) Wait(ctx context.Context) error {
	select {
	case <-p.done:
	case <-ctx.Done():
		return fmt.Errorf("%s has not exited: %w", p.Name, ctx.Err())
	}
	if p.err != nil && !errors.Is(p.err, exec.ErrWaitDelay) {
		return fmt.Errorf("%s: %w; its log is %s", p.Name, p.err, p.log)
	}
	return nil
}

// Stop sends SIGTERM, as systemd does, and then is Wait.
func (p *Process) Stop(ctx context.Context) error {
	_ = p.Signal(syscall.SIGTERM) // if it has exited, Wait says how
	return p.Wait(ctx)
}

// Kill kills the process with its group, unless it has exited, and waits for it. p may be nil.
func (p *Process) Kill() { killAll([]*Process{p}) }

// killAll signals all processes before it waits for one, so that none has time to react to another's exit.
func killAll(all []*Process) {
	for _, p := range all {
		if p.Running() {
			_ = syscall.Kill(-p.Pid(), syscall.SIGKILL) // fails only if the group is gone
		}
	}
	for _, p := range all {
		if p != nil {
			<-p.done
		}
	}
}

// LastLine returns the last line of a log that is not blank. It usually says why a process has exited.
func LastLine(text string) string {
	text = strings.TrimSpace(text)
	return text[strings.LastIndexByte(text, '\n')+1:]
}

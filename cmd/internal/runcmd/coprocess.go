package runcmd

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"sync/atomic"
	"syscall"

	"lock_gulmd/client"
	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/proto/escape"
	"lock_gulmd/proto/timing"
)

// The requests of "gulm_tool run --coprocess". deploy/docs/scripts.md documents the protocol, which is stable.
const (
	requestCheck   = "check"
	requestRelease = "release"
)

// Why a coprocess stops waiting for its lock, or releases it.
var (
	errInputEnded   = errors.New("standard input has ended before the lock was granted")
	errCallerExited = errors.New("the calling process has exited")
)

// coprocess holds a lock for its caller, the parent process.
type coprocess struct {
	caller int
	out    io.Writer
	// granted is closed when the caller has been told of the lock, which is set before.
	granted chan struct{}
	lock    *client.Lock
	// unanswered has the error of an answer that could not be written, nil for none.
	unanswered atomic.Pointer[error]
}

// runCoprocess is the rest of run for --coprocess.
func (j *job) runCoprocess(ctx context.Context, env *tool.Env, mode client.Mode, args []string) error {
	switch {
	case len(args) > 0:
		return usage("--coprocess takes no command, but got %q", args[0])
	case !j.hasLock:
		return usage("--coprocess needs --lock NAME")
	case j.conflictStatus == 0:
		return usage("--coprocess cannot be combined with -E 0: its status 0 means that it has held the lock")
	case j.commandOnly:
		return usage("--coprocess cannot be combined with --command-only")
	}
	return j.explain(j.serve(ctx, mode, env.Stdin, tool.Verbatim(env.Stdout)))
}

// serve takes the lock, and holds it until the caller is done. Its goroutines can block in a pipe, so they end only with the process.
func (j *job) serve(ctx context.Context, mode client.Mode, in io.Reader, out io.Writer) error {
	signal.Ignore(syscall.SIGPIPE)
	c := &coprocess{caller: os.Getppid(), out: out, granted: make(chan struct{})}
	wanted, end := context.WithCancelCause(ctx)
	defer end(nil)
	go func() {
		c.answerRequests(in)
		end(errInputEnded)
	}()
	// A parent that only passes its own input on is a wrapper, such as sh -c. Ctrl-C ends it while the real caller still cleans up.
	if jobtree.StreamID(c.caller, 0) != jobtree.StreamID(os.Getpid(), 0) {
		go func() {
			c.awaitCallerExit(wanted)
			end(errCallerExited)
		}()
	}

	return client.RunLocked(wanted, j.lock, func(ctx context.Context) error {
		c.lock = client.LockFrom(ctx)
		if err := c.begin(ctx); err != nil {
			_ = c.lock.Unlock() // the caller has not begun, so --min-hold must not keep other hosts from the work
			return err
		}
		close(c.granted)
		<-wanted.Done() // not ctx: a doubt releases nothing
		if err := c.unanswered.Load(); err != nil {
			return *err
		}
		return nil
	}, j.options(mode, c.callerName())...)
}

// callerName returns the name under which gulm_tool locks shows the holder.
func (c *coprocess) callerName() string {
	name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", c.caller)) // only for display
	return strings.TrimSpace(string(name)) + " coprocess"
}

// answerRequests returns when the caller releases the lock. Neither an overlong line nor a closed output ends it, since the
// caller may still be at work.
func (c *coprocess) answerRequests(in io.Reader) {
	lines := bufio.NewReader(in)
	for {
		line, cut, err := lines.ReadLine()
		request := string(line)
		for cut && err == nil {
			_, cut, err = lines.ReadLine()
		}
		if err != nil || request == requestRelease {
			return
		}
		<-c.granted
		if err := c.say(Answer(c.lock, request)); err != nil {
			c.unanswered.Store(&err)
		}
	}
}

// awaitCallerExit is needed because a child of the caller may have inherited the pipe.
func (c *coprocess) awaitCallerExit(ctx context.Context) {
	for os.Getppid() == c.caller {
		if !timing.Sleep(ctx, parentPeriod) {
			return
		}
	}
}

// begin hands the lock to the caller.
func (c *coprocess) begin(ctx context.Context) error {
	// A terminal or a service manager sends these to the caller too, which may clean up under the lock.
	signal.Ignore(syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT)
	if os.Getppid() != c.caller {
		return errCallerExited
	}
	if err := client.HoldForParent(ctx); err != nil {
		return err
	}
	if os.Getppid() != c.caller { // the node daemon may have seen another parent
		return errCallerExited
	}
	return c.say(fmt.Sprintf("locked %d %d", c.lock.Token(), max(client.SlotFrom(ctx), 1)))
}

func (c *coprocess) say(line string) error {
	if _, err := fmt.Fprintln(c.out, line); err != nil {
		return fmt.Errorf("cannot answer the calling process: %w", err)
	}
	return nil
}

// Answer returns the line with which a coprocess answers a request. It asks neither the node daemon nor the lock servers, so it
// never waits.
func Answer(lock *client.Lock, request string) string {
	if request != requestCheck {
		return "error unknown request: want " + requestCheck + " or " + requestRelease
	}
	if err := lock.Valid(); err != nil {
		return "invalid " + escape.Line(err.Error())
	}
	return "valid"
}

package runcmd

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"sync/atomic"
	"syscall"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/proto/text"
	"lock_gulmd/proto/timing"
)

// The requests of "gulm_tool run --coprocess". deploy/docs/scripts.md documents the protocol, which is stable.
const (
	requestCheck   = "check"
	requestRelease = "release"
)

// closeGrace is how long a caller must outlive the end of the input for that to count as a release. A shell that exits closes its
// pipes itself.
const closeGrace = 250 * time.Millisecond

// Why a coprocess stops waiting for its lock, or releases it.
var (
	errInputEnded   = errors.New("standard input has ended before the lock was granted")
	errReleased     = errors.New("the caller has sent release before the lock was granted")
	errCallerExited = errors.New("the calling process has exited")
)

// coprocess holds a lock for its caller, the parent process.
type coprocess struct {
	caller caller
	out    io.Writer
	// granted is closed when the caller has been told of the lock, which is set before.
	granted chan struct{}
	lock    *client.Lock
	// unanswered has the error of an answer that could not be written, nil for none.
	unanswered atomic.Pointer[error]
}

// checkCoprocess is the rest of check for --coprocess.
func (j *job) checkCoprocess(args []string) error {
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
	return nil
}

// serve takes the lock, and holds it until the caller is done. Its goroutines can block in a pipe, so they end only with the process.
func (j *job) serve(ctx context.Context, out io.Writer) error {
	signal.Ignore(syscall.SIGPIPE)
	c := &coprocess{caller: caller(os.Getppid()), out: out, granted: make(chan struct{})}
	if err := c.caller.checkDirect(); err != nil {
		return err
	}
	wanted, end := context.WithCancelCause(ctx)
	defer end(nil)
	go func() { end(c.answerRequests(requests{c.caller})) }()
	go func() {
		// answerRequests goes first, since the caller may have sent release. But it may wait for the grant, or for a full pipe.
		if c.caller.awaitExit(wanted) && timing.Sleep(wanted, closeGrace) {
			end(errCallerExited)
		}
	}()

	if err := j.lend(wanted, c.caller.name(), c, nil); err != nil {
		return err
	}
	if err := c.unanswered.Load(); err != nil {
		return *err
	}
	return nil
}

// abandon implements borrower.
func (c *coprocess) abandon() { os.Exit(ExitFailed) }

// isRelease implements borrower.
func (c *coprocess) isRelease(ctx context.Context, why error) bool {
	if errors.Is(why, errReleased) {
		return true
	}
	if errors.Is(why, errInputEnded) && !isInputShutDown() {
		grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeGrace)
		defer cancel()
		c.caller.awaitExit(grace)
	}
	return c.caller.isLiving()
}

// answerRequests returns why no more requests come. Neither an overlong line nor a closed output ends it, since the caller may
// still be at work.
func (c *coprocess) answerRequests(in io.Reader) error {
	lines := bufio.NewReader(in)
	for {
		line, cut, err := lines.ReadLine()
		request := string(line)
		for cut && err == nil {
			_, cut, err = lines.ReadLine()
		}
		if err != nil {
			return err
		}
		if request == requestRelease {
			return errReleased
		}
		<-c.granted
		if err := c.say(Answer(c.lock, request)); err != nil {
			c.unanswered.Store(&err)
		}
	}
}

// begin implements borrower.
func (c *coprocess) begin(ctx context.Context) error {
	ignoreSignals()
	if err := c.caller.becomeJob(ctx); err != nil {
		return err
	}
	c.lock = client.LockFrom(ctx)
	if err := c.say(grantLine(ctx)); err != nil {
		return err
	}
	close(c.granted)
	return nil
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
		return "invalid " + text.EscapeLine(err.Error())
	}
	return "valid"
}

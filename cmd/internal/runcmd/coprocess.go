package runcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"lock_gulmd/cmd/internal/line"
	"lock_gulmd/proto/timing"
)

// closeGrace is how long a caller must outlive the end of the input for that to count as a release. A shell that exits closes its
// pipes itself.
const closeGrace = 250 * time.Millisecond

// Why a coprocess stops waiting for its lock, or releases it.
var (
	errInputEnded   = errors.New("standard input has ended before the lock was granted")
	errReleased     = errors.New("the caller has sent release before the lock was granted")
	errCancelled    = errors.New("the caller has cancelled its request")
	errCallerExited = errors.New("the calling process has exited")
)

// signalled ends a wait for a lock.
type signalled struct{ os.Signal }

func (s signalled) Error() string { return s.String() }

// callersSignals are those that a terminal or a service manager sends to the caller too, which may clean up under a lock.
func callersSignals() []os.Signal {
	return []os.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT}
}

// takeFor takes a lock for the calling process, and gives it up again unless tell succeeds.
func (j *Job) takeFor(ctx context.Context, c caller, o *line.Options, tell func(*line.Grant) error) (*line.Grant, error) {
	j.review(o)
	g, err := j.daemon.Take(ctx, o, j.sayWaiting, "--parent="+c.name())
	if err != nil {
		return nil, err
	}
	_ = g.Conn.Close()
	if c.hasExited() { // the node daemon may have seen another parent
		err = errCallerExited
	} else if err = context.Cause(ctx); err == nil {
		err = tell(g)
	}
	if err != nil {
		_ = j.daemon.End(line.Cancel, g.ID, err.Error()) // else the lock stays until the caller has exited
	}
	return g, err
}

func grantLine(g *line.Grant) string { return fmt.Sprint(line.Locked, " ", g.Token, " ", g.Slot) }

// coprocess holds one lock for its caller, the parent process.
type coprocess struct {
	daemon *line.Client
	caller caller
	out    io.Writer
	// granted is closed when the caller has been told of the lock, whose ID is set before.
	granted chan struct{}
	id      string
	// result is the reason for the release, nil unless the caller has sent its exit status with that.
	result atomic.Pointer[string]
	// unanswered has the error of an answer that could not be written, nil for none.
	unanswered atomic.Pointer[error]
}

// serve takes the lock, and holds it until the caller is done. Its goroutines can block in a pipe, so they end only with the process.
func (j *Job) serve(ctx context.Context, args []string) error {
	if len(args) > 0 {
		return line.Usage("--coprocess takes no command, but got %q", args[0])
	}
	c := &coprocess{daemon: j.daemon, caller: caller(os.Getppid()), out: j.Stdout, granted: make(chan struct{})}
	if err := cmp.Or(j.CheckWithoutCommand("--coprocess"), c.caller.checkDirect()); err != nil {
		return err
	}
	signal.Ignore(syscall.SIGPIPE)
	wanted, end := context.WithCancelCause(ctx)
	defer end(nil)
	go func() { end(c.answerRequests(requests{c.caller})) }()
	go func() {
		// answerRequests goes first, since the caller may have sent release. But it may wait for the grant, or for a full pipe.
		if c.caller.awaitExit(wanted) && timing.Sleep(wanted, closeGrace) {
			end(errCallerExited)
		}
	}()

	// A signal must not end this process at once: the lock may be on its way, and would stay with the caller.
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, slices.DeleteFunc(callersSignals(), signal.Ignored)...)
	waiting, stop := context.WithCancelCause(wanted)
	defer stop(nil)
	go func() { stop(signalled{<-signals}) }()
	if _, err := j.takeFor(waiting, c.caller, j.Options, c.begin); err != nil {
		if s, ok := errors.AsType[signalled](context.Cause(waiting)); ok {
			raise(s.Signal.(syscall.Signal))
		}
		return err
	}

	<-wanted.Done()
	if !c.isRelease(ctx, context.Cause(wanted)) { // the node daemon keeps the lock until the caller and its children have exited
		return &line.Failure{Status: ExitFailed, Reason: errCallerExited.Error(), IsSilent: true}
	}
	if err := j.daemon.End(line.Release, c.id, *cmp.Or(c.result.Load(), new(line.NoResult))); err != nil {
		return err
	}
	if err := c.unanswered.Load(); err != nil {
		return *err
	}
	return nil
}

// isRelease reports whether a living caller has given the lock up. why has ended its requests.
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
	for lines := line.NewReader(in); ; {
		request, err := lines.Next()
		if word, status, _ := strings.Cut(request, " "); request == line.Release || word == line.Release && err == nil {
			if status == "0" {
				c.result.Store(new(""))
			} else if status != "" {
				c.result.Store(new("exit " + status))
			}
			return errReleased
		}
		if err != nil && !errors.Is(err, line.ErrTooLong) {
			return err
		}
		<-c.granted
		answer := line.Answer(line.Error, "unknown request: want check or release")
		if request == line.Check {
			answer = c.daemon.Check(c.id)
		}
		if err := c.say(answer); err != nil {
			c.unanswered.Store(&err)
		}
	}
}

func (c *coprocess) begin(g *line.Grant) error {
	c.id = g.ID
	if err := c.say(grantLine(g)); err != nil {
		return err
	}
	close(c.granted)
	return nil
}

func (c *coprocess) say(answer string) error {
	if _, err := fmt.Fprintln(c.out, answer); err != nil {
		return fmt.Errorf("cannot answer the calling process: %w", err)
	}
	return nil
}

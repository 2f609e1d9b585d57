package fence

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

// SelfSupervisor is the running program itself, for Runner.Supervisor.
const SelfSupervisor = "/proc/self/exe"

// superviseName is the name under which a program is started as a supervisor.
const superviseName = "lock_gulmd-fence-supervisor"

// superviseSlack is added to an agent's timeout for the supervisor, so that the
// caller ends the agent unless the caller itself is stopped.
const superviseSlack = time.Second

// How an agent ended.
const (
	verdictExit   = "exit"   // with the exit status in code
	verdictSignal = "signal" // by the signal in code
	verdictStart  = "start"  // it was not started
	verdictLimit  = "limit"  // the supervisor killed it at its timeout
	verdictStop   = "stop"   // it was killed because the caller said so, or died
	verdictLost   = "lost"   // its output could not be read to the end
)

// verdict is how a run of an agent ended. A supervisor writes it to its caller;
// for an agent without a supervisor verdictOf returns it.
type verdict struct {
	kind   string
	code   int    // -1 for verdictLost without an exit status
	strays int    // processes that had left the agent's group and were killed
	stuck  int    // processes that could not be killed
	text   string // the reason for verdictStart and verdictLost
}

// notStarted returns the verdict on an agent that was not started because of err.
func notStarted(err error) *verdict { return &verdict{kind: verdictStart, text: err.Error()} }

// verdictOf returns the verdict for a result of runGroup.
func verdictOf(err error) *verdict {
	var start errStart
	var exit *exec.ExitError
	switch {
	case err == nil:
		return &verdict{kind: verdictExit}
	case errors.As(err, &start):
		return notStarted(start)
	case errors.Is(err, errUnkillable):
		return &verdict{kind: verdictStop, stuck: 1}
	case errors.As(err, &exit) && exit.Exited():
		return &verdict{kind: verdictExit, code: exit.ExitCode()}
	case errors.As(err, &exit):
		status, _ := exit.Sys().(syscall.WaitStatus)
		return &verdict{kind: verdictSignal, code: int(status.Signal())}
	case errors.Is(err, exec.ErrWaitDelay):
		return &verdict{kind: verdictLost, text: "it ended with exit status 0 but its output did not end: a process that it left behind holds it open, or this server is overloaded"}
	}
	return &verdict{kind: verdictLost, code: -1, text: fmt.Sprintf("its output could not be read: %v", err)}
}

// String says how the agent ended.
func (v *verdict) String() string {
	switch v.kind {
	case verdictExit:
		return "exit status " + strconv.Itoa(v.code) + v.leftovers()
	case verdictSignal:
		return "signal: " + syscall.Signal(v.code).String() + v.leftovers()
	case verdictStart, verdictLost:
		return v.text + v.leftovers()
	}
	return "killed" + v.leftovers()
}

// leftovers says which processes of the agent had to be killed or could not be, to
// be added to a reason; empty if there were none.
func (v *verdict) leftovers() string {
	s := ""
	if v.strays > 0 {
		s += fmt.Sprintf("; %d of its processes had left its process group and were killed", v.strays)
	}
	if v.stuck > 0 {
		s += "; " + errUnkillable.Error()
	}
	return s
}

// encode writes the verdict as decodeVerdict reads it.
func (v *verdict) encode() string {
	return fmt.Sprintf("%s %d %d %d\n%s", v.kind, v.code, v.strays, v.stuck, v.text)
}

// decodeVerdict reads a verdict; nil if there is none.
func decodeVerdict(text string) *verdict {
	head, rest, ok := strings.Cut(text, "\n")
	v := &verdict{text: rest}
	if n, err := fmt.Sscan(head, &v.kind, &v.code, &v.strays, &v.stuck); !ok || err != nil || n != 4 {
		return nil
	}
	return v
}

// errPermitExpired says that a permit expired before the agent could be started.
func errPermitExpired(overdue time.Duration) error {
	return fmt.Errorf("the permission to start it expired %v ago: this server was stopped or stalled, and may not be the master any more",
		overdue.Round(time.Millisecond))
}

// superviseArgs returns the command line of a supervisor. args are those of the agent,
// with its program first.
func superviseArgs(p Permit, timeout time.Duration, args []string) []string {
	until := strconv.FormatInt(int64(p.until), 10)
	limit := strconv.FormatInt(int64(timeout+superviseSlack), 10)
	return append([]string{superviseName, until, limit}, args...)
}

// runSupervised runs a supervisor, tells it to end its agent when ctx ends, and
// returns its verdict. A supervisor that does not end within grace after that is
// killed; its agent dies with it.
func runSupervised(ctx context.Context, cmd *exec.Cmd, grace time.Duration) *verdict {
	stopRead, stopWrite, err := os.Pipe()
	if err != nil {
		return notStarted(err)
	}
	verdictRead, verdictWrite, err := os.Pipe()
	if err != nil {
		_ = stopRead.Close()
		_ = stopWrite.Close()
		return notStarted(err)
	}
	defer verdictRead.Close()

	forAgent := cmd.ExtraFiles[min(2, len(cmd.ExtraFiles)):] // they keep their numbers
	cmd.ExtraFiles = append([]*os.File{stopRead, verdictWrite}, forAgent...)
	// No parent-death signal: the kernel closes our end of the pipe, upon which the
	// supervisor ends its agent, and the processes that left the agent's group too.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}

	// Closing the pipe asks the supervisor to stop. Only if it does not is it killed.
	killCtx, kill := context.WithCancel(context.WithoutCancel(ctx))
	defer kill()
	var timer atomic.Pointer[time.Timer]
	stop := context.AfterFunc(ctx, func() {
		_ = stopWrite.Close()
		timer.Store(time.AfterFunc(2*grace, kill))
	})
	err = runGroup(killCtx, cmd, grace)

	if stop() {
		_ = stopWrite.Close()
	}
	if t := timer.Load(); t != nil {
		t.Stop()
	}
	_ = stopRead.Close()
	_ = verdictWrite.Close()
	if errors.As(err, new(errStart)) {
		return verdictOf(err)
	}

	_ = verdictRead.SetReadDeadline(time.Now().Add(grace)) // only a stuck supervisor holds it open
	text, _ := io.ReadAll(io.LimitReader(verdictRead, maxLine))
	v := decodeVerdict(string(text))
	switch {
	case v == nil && err == nil:
		return &verdict{kind: verdictLost, code: -1, text: "its supervisor ended without saying how it ended"}
	case v == nil, v.kind == verdictExit && v.code == 0 && err != nil:
		return verdictOf(err)
	}
	return v
}

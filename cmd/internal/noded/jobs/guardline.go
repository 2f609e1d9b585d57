package jobs

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/proc"
	"lock_gulmd/proto/host"
)

// GuardFlag, followed by the run directory, must make the binary call ServeGuard and exit.
const GuardFlag = "--guard"

const (
	// guardPeriod is how often the daemon asks whether the guard works, while there are leases.
	guardPeriod = time.Second
	// answerPatience is how long a guard may take to answer before it is replaced, and startPatience how long a new one may.
	answerPatience, startPatience = 2 * time.Second, 10 * time.Second
	// guardLink in the run directory is a symbolic link whose target names the guard's process, for the daemon's next one.
	guardLink, processFormat = "guard", "%d-%d"
)

// guardLine is the daemon's end of the line.
type guardLine struct {
	// turn is full during a question, and guards the rest.
	turn chan struct{}
	// conn is nil until this process has started a guard.
	conn    net.Conn
	process jobtree.Process
	// hasFailed: the last question of keepGuard, which alone uses this, has failed and was logged.
	hasFailed bool
}

// ConfirmGuard returns when a working guard knows of a claim. It starts one if there is none.
func (t *Table) ConfirmGuard(ctx context.Context, id string) error {
	g := &t.guard
	select {
	case g.turn <- struct{}{}:
		defer func() { <-g.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if g.conn != nil && ask(ctx, g.conn, id, answerPatience) == nil {
		return nil
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	process, conn, err := t.Kernel.StartGuard(t.RunDir)
	if err != nil {
		return err
	}
	if t.Cgroups == CgroupsRequired {
		if err := jobtree.MoveAside(process, guardName); err != nil { // leased work is still safer with this guard than without one
			t.Log.Warn("guard shares the cgroup of the node daemon", "err", err)
		}
	}
	if err := ask(ctx, conn, id, startPatience); err != nil {
		_ = conn.Close()
		_ = t.Kernel.Signal(process, syscall.SIGKILL) // else it exits with the last leased job
		return fmt.Errorf("it has not become ready: %w", err)
	}
	t.replaceGuard(process, conn)
	return nil
}

// replaceGuard ends the previous guard only when the new one is ready.
func (t *Table) replaceGuard(process jobtree.Process, conn net.Conn) {
	g, link := &t.guard, filepath.Join(t.RunDir, guardLink)
	if g.conn != nil {
		_ = g.conn.Close()
	} else {
		g.process = recordedGuard(t.RunDir)
	}
	// After a failure here, two guards run until the last leased job is over.
	_ = t.Kernel.Signal(g.process, syscall.SIGKILL)
	_ = os.Remove(link)
	_ = os.Symlink(fmt.Sprintf(processFormat, process.PID, process.Started), link)
	g.process, g.conn = process, conn
}

// recordedGuard returns zero, which names no process, if there is none.
func recordedGuard(runDir string) (guard jobtree.Process) {
	target, _ := os.Readlink(filepath.Join(runDir, guardLink))
	_, _ = fmt.Sscanf(target, processFormat, &guard.PID, &guard.Started)
	return guard
}

// ask closes the line if it gives up, since a late answer could pass for that to the next question.
func ask(ctx context.Context, conn net.Conn, id string, patience time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	answer := make([]byte, 1)
	_, err := fmt.Fprintln(conn, id)
	if err == nil {
		_, err = conn.Read(answer)
	}
	if err == nil && answer[0] != answerKnown {
		return errors.New("it cannot read the record of the job")
	}
	return err
}

// keepGuard replaces a guard that has exited or hangs, or that an earlier process has started.
func (t *Table) keepGuard(ctx context.Context) {
	hasLeases := false
	for _, has := range t.Usage() {
		hasLeases = hasLeases || has.Leased > 0
	}
	if !hasLeases {
		return
	}
	err := t.ConfirmGuard(ctx, "")
	if err != nil && ctx.Err() == nil && !t.guard.hasFailed {
		t.Log.Error("guard cannot be started, will retry: only the node daemon ends leased jobs", "err", err)
	}
	t.guard.hasFailed = err != nil
}

// hangUp leaves the guard alone, so that it exits with the last leased job.
func (g *guardLine) hangUp() {
	g.turn <- struct{}{}
	defer func() { <-g.turn }()
	if g.conn != nil {
		_ = g.conn.Close()
	}
}

// StartGuard is Kernel.StartGuard for this binary. The guard has a session of its own, and ConfirmGuard gives it a cgroup. So it continues
// when the daemon's are stopped, frozen or killed.
func StartGuard(runDir string) (jobtree.Process, net.Conn, error) {
	own, its, err := host.NewLine()
	if err != nil {
		return jobtree.Process{}, nil, err
	}
	defer own.Close()
	defer its.Close()
	conn, err := net.FileConn(own)
	if err != nil {
		return jobtree.Process{}, nil, err
	}
	cmd := &exec.Cmd{
		Path: host.Binary, Args: []string{os.Args[0], GuardFlag, runDir}, Env: []string{"GOMAXPROCS=2"}, Dir: "/", Stdin: its,
		SysProcAttr: &syscall.SysProcAttr{Setsid: true},
	}
	if err := cmd.Start(); err != nil {
		return jobtree.Process{}, nil, errors.Join(err, conn.Close())
	}
	guard, err := proc.Find(cmd.Process.Pid, 0)
	go func() { _ = cmd.Wait() }() // not awaited: the guard outlives the daemon
	if err != nil {
		return jobtree.Process{}, nil, errors.Join(err, cmd.Process.Kill(), conn.Close())
	}
	return guard.InJob(), conn, nil
}

// ServeGuard is the process of StartGuard.
func ServeGuard(runDir string, k Kernel) error {
	signal.Ignore(syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP, syscall.SIGPIPE) // a shutdown signals all processes
	_ = host.SetName(guardName)                                                     // only for display
	return Guard(context.Background(), runDir, k, os.Stdin)
}

// Package guard ends a leased job whose node daemon does not. A lease ends when the daemon is silent, so the job's end must not
// depend on that daemon.
//
// The guard is a process of its own, in a session of its own. It therefore outlives a command that leaves descendants behind, and
// continues when gulm_tool or its process group is stopped or killed. It holds no lock, and talks to no daemon.
package guard

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/client"
	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/jobfiles"
	"lock_gulmd/proto/timing"
)

// Flag makes "gulm_tool run" call Run.
const Flag = "lease-guard"

// The descriptors of a guard, besides standard input, which is a socket to the process that has started it.
const (
	runDirFD = 3 + iota
	markFD
	ownMarkFD
	// stderrFD is not 2, on which a broken pipe would end the guard.
	stderrFD
)

// leavePatience bounds the wait for a guard that is stopped.
const leavePatience = time.Second

// Terms say what a guard is to end, and when.
type Terms struct {
	client.RegisteredJob
	// Job is needed only with a lease.
	Job *jobtree.Job
	// Reaper is zero, or a subreaper all of whose descendants belong to the job.
	Reaper jobtree.Process
	// Stderr is the job's standard error; see notice.Target.
	Stderr string
	// MaxTime is the rest of the maximum run time, 0 for none.
	MaxTime time.Duration
	// Session is that of the node daemon. Start sets it.
	Session uint64
}

// Guard is a job with a lease or a maximum run time, as the process sees it that has called Start.
type Guard struct {
	terms Terms
	// until is the end of the maximum run time, if there is one.
	until time.Time
	// mark is the session's. ownMark is shared only with the guard process, since the session's can be missing or on a read-only mount.
	mark, ownMark jobfiles.Mark
	runDir        *os.File
	// pid is that of the guard process, and line its standard input. pid is 0 while there is none.
	pid  int
	line *os.File
	// started is when that process was.
	started time.Time
}

// Start must precede the job's work, and the lock must be checked in between. It starts a process only for a job with a lease.
func Start(terms Terms) (g *Guard, err error) {
	g = &Guard{terms: terms, until: time.Now().Add(terms.MaxTime)}
	if err = g.openMarks(); err == nil && terms.Lease != 0 {
		err = g.guardLease()
	}
	if err != nil {
		return nil, fmt.Errorf("cannot start the guard of the job: %w", err)
	}
	return g, nil
}

func (g *Guard) openMarks() error {
	fd, err := unix.MemfdCreate("mark", unix.MFD_CLOEXEC)
	if err != nil {
		return os.NewSyscallError("memfd_create", err)
	}
	g.ownMark.File = os.NewFile(uintptr(fd), "mark")
	if g.mark, err = jobfiles.OpenMark(g.terms.RunDir, g.terms.Login); errors.Is(err, fs.ErrNotExist) {
		g.mark, err = g.ownMark, nil
	}
	return err
}

func (g *Guard) guardLease() (err error) {
	if g.runDir, err = os.OpenFile(g.terms.RunDir, unix.O_PATH, 0); err != nil {
		return err
	}
	var known bool
	if g.terms.Session, _, known = client.Silence(pathOf(g.runDir.Fd())); !known {
		return fmt.Errorf("the liveness file in %s cannot be read", g.terms.RunDir)
	}
	return g.startProcess()
}

func (g *Guard) startProcess() error {
	null, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer null.Close()
	line, its, err := NewLine()
	if err != nil {
		return err
	}
	defer its.Close()
	_ = g.line.Close() // it may be nil
	g.line, g.started = line, time.Now()
	g.pid, err = syscall.ForkExec(Binary, []string{os.Args[0], "run", "--" + Flag}, &syscall.ProcAttr{
		Dir: "/", Env: []string{"GOMAXPROCS=1"}, Sys: &syscall.SysProcAttr{Setsid: true},
		Files: []uintptr{its.Fd(), null.Fd(), null.Fd(), runDirFD: g.runDir.Fd(), markFD: g.mark.Fd(), ownMarkFD: g.ownMark.Fd(), stderrFD: 2},
	})
	if err != nil {
		return err
	}
	return json.NewEncoder(line).Encode(g.terms)
}

// pathOf returns a path for an open directory.
func pathOf(fd uintptr) string { return fmt.Sprint("/proc/self/fd/", fd) }

// Signalled reports whether the kill of the job is known to have begun.
func (g *Guard) Signalled() bool { return g.mark.Reason() != 0 || g.ownMark.Reason() != 0 }

// Killed reports whether the job has been signalled for its lease or its maximum run time, or is due for that.
func (g *Guard) Killed() bool {
	if g.Signalled() {
		return true
	}
	// A node daemon of release 0.5.0 sets no mark.
	if g.terms.MaxTime != 0 && !time.Now().Before(g.until) {
		return true
	}
	if g.terms.Lease == 0 {
		return false
	}
	term, _ := timing.JobDeadlines(g.terms.Lease, g.terms.Expiry)
	_, silence, known := client.Silence(pathOf(g.runDir.Fd()))
	return known && silence >= term
}

// PID returns that of the guard process, 0 for none.
func (g *Guard) PID() int { return g.pid }

// Reaped is for a caller that reaps its children itself. It replaces a guard that was killed, unless that would repeat a crash.
func (g *Guard) Reaped(pid int) {
	if pid != g.pid {
		return
	}
	g.pid = 0
	if time.Since(g.started) > restPeriod {
		_ = g.startProcess() // the node daemon still ends the job
	}
}

// Stop ends the guard of a job that is over.
func (g *Guard) Stop() {
	if g.pid != 0 && syscall.Kill(g.pid, syscall.SIGKILL) == nil {
		_, _ = syscall.Wait4(g.pid, nil, 0, nil) // otherwise init reaps it
	}
	g.pid = 0
}

// Leave precedes the exit of the Reaper while the job continues. The guard takes note of its children.
func (g *Guard) Leave() {
	if g.pid == 0 {
		return
	}
	// Without an answer, the guard searches for them.
	_ = g.line.SetDeadline(time.Now().Add(leavePatience))
	if err := json.NewEncoder(g.line).Encode("leaving"); err == nil {
		_, _ = g.line.Read(make([]byte, 1))
	}
}

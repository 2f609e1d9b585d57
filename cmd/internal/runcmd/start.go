package runcmd

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/client/daemon"
	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/proc"
	"lock_gulmd/proto/transport"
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

const (
	// startPatience and leavePatience bound the wait for the answer of a guard that is stopped.
	startPatience, leavePatience = 10 * time.Second, time.Second
	// RevivePeriod is how often the process that has called Start is to call Revive.
	RevivePeriod = time.Second
)

// What a guard is told after its terms.
const (
	// wordLeave: its starter exits, and the job continues.
	wordLeave = "leaving"
	// wordRest: the job has released its lock, and other terms may follow.
	wordRest = "rest"
)

// errNoMark does not wrap fs.ErrNotExist, which would be taken for an error of the command.
var errNoMark = errors.New("the node daemon has ended the session, or is older than " + transport.OldestRelease + " and needs an upgrade")

// Terms say what a guard is to end, and when.
type Terms struct {
	daemon.RegisteredJob
	// Job is needed only with a lease.
	Job *jobtree.Job
	// Reaper is zero, or a subreaper all of whose descendants belong to the job.
	Reaper jobtree.Process
	// Stderr is the job's standard error; see proc.NoticeTarget.
	Stderr string
	// MaxTime is the rest of the maximum run time, 0 for none.
	MaxTime time.Duration
	// Session is that of the node daemon. Start sets it.
	Session uint64
	// Recorded: the file of the lock descriptor was seen, so its removal means something. Start sets it.
	Recorded bool
	// OpensMark: the guard process is older than the job, so it has not inherited the kill mark.
	OpensMark bool
}

// Guard is a job with a lease or a maximum run time, as the process sees it that has called Start.
type Guard struct {
	terms Terms
	// mark is the session's. ownMark is shared only with the guard process, since the session's can be on a read-only mount.
	mark, ownMark proc.Mark
	runDir        *os.File
	// pid is that of the guard process, and line its standard input. pid is 0 while there is none.
	pid  int
	line *os.File
}

// Start must precede the job's work, and the lock must be checked in between. It starts a process only for a job with a lease, and
// returns when that is ready. It takes over spare, which may be nil.
func Start(terms Terms, spare *Guard) (g *Guard, err error) {
	g = &Guard{}
	if spare != nil && spare.isSpareFor(terms) {
		g = spare
	} else {
		spare.Discard()
	}
	g.terms = terms
	if err = g.openMarks(); err == nil && terms.Lease != 0 {
		err = g.guardLease()
	}
	if err != nil {
		g.Discard()
		return nil, fmt.Errorf("cannot start the guard of the job: %w", err)
	}
	return g, nil
}

func (g *Guard) openOwnMark() error {
	if g.ownMark.File != nil {
		return nil
	}
	fd, err := unix.MemfdCreate("mark", unix.MFD_CLOEXEC)
	if err == nil {
		g.ownMark.File = os.NewFile(uintptr(fd), "mark")
	}
	return os.NewSyscallError("memfd_create", err)
}

func (g *Guard) openRunDir(path string) (err error) {
	if g.runDir == nil {
		g.runDir, err = os.OpenFile(path, unix.O_PATH, 0)
	}
	return err
}

func (g *Guard) openMarks() error {
	err := g.openOwnMark()
	if err != nil {
		return err
	}
	if g.mark, err = proc.OpenMark(g.terms.RunDir, g.terms.Login); errors.Is(err, fs.ErrNotExist) {
		return errNoMark
	}
	return err
}

func (g *Guard) guardLease() (err error) {
	if err := g.openRunDir(g.terms.RunDir); err != nil {
		return err
	}
	var known bool
	if g.terms.Session, _, known = daemon.Silence(pathOf(g.runDir.Fd())); !known {
		return fmt.Errorf("the liveness file in %s cannot be read", g.terms.RunDir)
	}
	if _, err = os.Stat(pathOf(g.runDir.Fd()) + g.terms.Descriptor); jobtree.IsTransient(err) {
		return err
	}
	g.terms.Recorded = err == nil
	if g.pid != 0 && g.employ() {
		return nil
	}
	return g.startProcess()
}

func (g *Guard) startProcess() error {
	if err := g.fork(g.mark); err != nil {
		return err
	}
	if err := g.ask(g.terms, startPatience); err != nil {
		g.Stop()
		return fmt.Errorf("it has not become ready, perhaps for a limit on tasks or memory: %s", err.Error())
	}
	return nil
}

// fork starts a guard process, which waits for its terms.
func (g *Guard) fork(mark proc.Mark) error {
	null, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer null.Close()
	line, its, err := NewLine()
	if err != nil {
		return err
	}
	_ = g.line.Close() // it may be nil
	g.line = line
	g.pid, err = syscall.ForkExec(Binary, []string{os.Args[0], "run", "--" + Flag}, &syscall.ProcAttr{
		Dir: "/", Env: []string{"GOMAXPROCS=1"}, Sys: &syscall.SysProcAttr{Setsid: true},
		Files: []uintptr{its.Fd(), null.Fd(), null.Fd(), runDirFD: g.runDir.Fd(), markFD: mark.Fd(), ownMarkFD: g.ownMark.Fd(), stderrFD: 2},
	})
	_ = its.Close() // so that the exit of the guard ends the wait for its answer
	return err
}

// ask sends a message to the guard process, and waits for its acknowledgement.
func (g *Guard) ask(message any, patience time.Duration) error {
	_ = g.line.SetDeadline(time.Now().Add(patience)) // NewLine has made that possible
	if err := json.NewEncoder(g.line).Encode(message); err != nil {
		return err
	}
	_, err := g.line.Read(make([]byte, 1))
	return err
}

// pathOf returns a path for an open directory.
func pathOf(fd uintptr) string { return fmt.Sprint("/proc/self/fd/", fd) }

// Killed reports whether the job has been signalled for its lease or its maximum run time.
func (g *Guard) Killed() bool { return g.mark.Reason() != 0 || g.ownMark.Reason() != 0 }

// PID returns that of the guard process, 0 for none.
func (g *Guard) PID() int { return g.pid }

// Reaped is for a caller that reaps its children itself.
func (g *Guard) Reaped(pid int) {
	if pid == g.pid {
		g.pid = 0
	}
}

// Revive replaces a guard process that has exited. It returns false if the job is left without the one that it needs.
func (g *Guard) Revive() bool {
	if g.pid != 0 {
		if pid, err := syscall.Wait4(g.pid, nil, syscall.WNOHANG, nil); pid == g.pid || errors.Is(err, syscall.ECHILD) {
			g.pid = 0
		}
	}
	return g.terms.Lease == 0 || g.pid != 0 || g.startProcess() == nil
}

// Stop ends the guard of a job that is over.
func (g *Guard) Stop() {
	if g.pid != 0 && syscall.Kill(g.pid, syscall.SIGKILL) == nil {
		_, _ = syscall.Wait4(g.pid, nil, 0, nil) // otherwise init reaps it
	}
	g.pid = 0
}

// Discard is Stop for a process that continues, and has no more questions. It does nothing for nil.
func (g *Guard) Discard() {
	if g == nil {
		return
	}
	g.Stop()
	for _, f := range []*os.File{g.mark.File, g.ownMark.File, g.runDir, g.line} {
		_ = f.Close() // it may be nil
	}
}

// Leave precedes the exit of the caller while the job continues. The guard takes note of the Reaper's children. After false the job has
// no guard, so the caller must stay and try again.
func (g *Guard) Leave() bool {
	if guarded := g.Revive(); !guarded || g.pid == 0 {
		return guarded
	}
	err := g.ask(wordLeave, leavePatience)
	return err == nil || errors.Is(err, os.ErrDeadlineExceeded) // a slow guard searches for them
}

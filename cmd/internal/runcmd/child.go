package runcmd

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/client"
	"lock_gulmd/client/daemon"
	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/proc"
)

// parentVariable tells the child of runAsParent the descriptor of its socket, and the nanoseconds of --wait that are over.
const parentVariable = "GULM_RUN_PARENT"

// errNeedsParent: the login has shown that the job has a lease.
var errNeedsParent = errors.New("the job has a lease, and no parent")

// launcher is the daemon.Supervisor of a process that becomes the command.
type launcher struct {
	*job
	// parent is the socket to the parent, nil for none.
	parent *os.File
	// granted is not later than the start of the maximum run time.
	granted time.Time
}

// newLauncher takes over what a parent has passed, so that the command inherits none of it.
func (j *job) newLauncher() *launcher {
	l := &launcher{job: j}
	var fd int
	var waited time.Duration
	if _, err := fmt.Sscanf(os.Getenv(parentVariable), "%d %d", &fd, &waited); err != nil {
		return l
	}
	_ = os.Unsetenv(parentVariable) // never fails
	syscall.CloseOnExec(fd)
	_ = SetName(filepath.Base(os.Args[0])) // only for display
	l.parent, j.wait = os.NewFile(uintptr(fd), "parent"), max(j.wait-waited, 0)
	return l
}

// needsParent reports whether that is known before the login.
func (l *launcher) needsParent() bool {
	if l.parent != nil {
		return false
	}
	return l.maxTime != 0 || l.expectsLease()
}

// expectsLease reports whether the job is known to have a lease before its login.
func (j *job) expectsLease() bool { return j.lease != 0 || proc.IsLeasesOnly(runDir()) }

// runDir returns the directory of the node daemon's socket.
func runDir() string { return filepath.Dir(cmp.Or(os.Getenv("GULM_SOCKET"), client.DefaultSocket)) }

// LoggedIn implements daemon.Supervisor.
func (l *launcher) LoggedIn(n *daemon.Node) error {
	if l.parent == nil && n.ClusterLease() != 0 {
		return errNeedsParent
	}
	if l.mayWait() && !l.commandOnly {
		n.PrepareJob(false)
	}
	n.AnnounceExec()
	return nil
}

// Registered implements daemon.Supervisor. It returns when the parent has started the guard.
func (l *launcher) Registered(job daemon.RegisteredJob) error {
	if l.parent == nil {
		return nil
	}
	// SIGKILL is the one signal that the parent cannot pass on. The setting belongs to a thread, and exec keeps only its own.
	runtime.LockOSThread()
	if err := unix.Prctl(unix.PR_SET_PDEATHSIG, uintptr(syscall.SIGKILL), 0, 0, 0); err != nil {
		return os.NewSyscallError("prctl", err)
	}
	terms, err := l.guardTerms(job, l.granted, (*jobtree.Job).Become)
	if err != nil {
		return err
	}
	refusal := ""
	if err = json.NewEncoder(l.parent).Encode(terms); err == nil {
		err = json.NewDecoder(l.parent).Decode(&refusal)
	}
	if err != nil {
		return fmt.Errorf("no answer from the parent process: %w", err)
	}
	if refusal != "" {
		return errors.New(refusal)
	}
	return nil
}

// guardTerms describes a job of this process as the node daemon sees it. setRoot makes a process its command.
func (j *job) guardTerms(job daemon.RegisteredJob, granted time.Time, setRoot func(*jobtree.Job) error) (Terms, error) {
	terms := Terms{RegisteredJob: job}
	if j.maxTime != 0 {
		terms.MaxTime = max(j.maxTime-time.Since(granted), 1)
	}
	if job.Lease == 0 {
		return terms, nil
	}
	self, err := jobtree.Self()
	if err == nil {
		terms.Job = jobtree.New(self, os.Geteuid())
		terms.Job.ID, terms.Job.Descriptor, terms.Job.Only = job.ID, job.Descriptor, j.commandOnly
		err = setRoot(terms.Job)
	}
	if err == nil {
		err = terms.Job.FindCgroup()
	}
	if err != nil {
		// Not wrapped: ENOENT and the like would be taken for errors of the command.
		return terms, fmt.Errorf("cannot track a job with a lease: %s", err.Error())
	}
	terms.Stderr = proc.Stderr(self)
	return terms, nil
}

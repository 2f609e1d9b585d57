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
	_ = proc.SetName(filepath.Base(os.Args[0])) // only for display
	l.parent, j.wait = os.NewFile(uintptr(fd), "parent"), max(j.wait-waited, 0)
	return l
}

// needsParent reports whether that is known before the login.
func (l *launcher) needsParent() bool {
	if l.parent != nil {
		return false
	}
	return l.maxTime != 0 || l.lease != 0 || proc.IsLeasesOnly(filepath.Dir(socketPath()))
}

func socketPath() string { return cmp.Or(os.Getenv("GULM_SOCKET"), client.DefaultSocket) }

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

// Registered implements daemon.Supervisor. It returns when the parent has opened the kill mark.
func (l *launcher) Registered(job daemon.RegisteredJob) error {
	if l.parent == nil {
		return nil
	}
	// SIGKILL is the one signal that the parent cannot pass on. The setting belongs to a thread, and exec keeps only its own.
	runtime.LockOSThread()
	if err := unix.Prctl(unix.PR_SET_PDEATHSIG, uintptr(syscall.SIGKILL), 0, 0, 0); err != nil {
		return os.NewSyscallError("prctl", err)
	}
	refusal := ""
	err := json.NewEncoder(l.parent).Encode(job)
	if err == nil {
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

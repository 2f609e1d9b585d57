package devcluster

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"syscall"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/internal/noded"
)

const (
	janitorName = "gulm-dev-janitor"
	// lockFile is the descriptor as which the daemons and the janitor inherit directory.lock.
	lockFile = 3
)

// janitor is the process that cleans up, also if the cluster's owner is killed: the kernel then kills only the daemons. It begins
// when its standard input ends, and has a session of its own, so that signals to the owner's process group miss it.
type janitor struct {
	cmd    *exec.Cmd
	stdin  io.WriteCloser
	stderr bytes.Buffer
	// users are the processes that have the environment of Cluster.Environ.
	users jobtree.Job
}

func startJanitor(dir *directory) (*janitor, error) {
	j := &janitor{users: jobtree.Job{ID: jobtree.New(jobtree.Process{}, 0).ID, UID: os.Getuid()}}
	j.cmd = &exec.Cmd{
		Path: "/proc/self/exe", Args: []string{janitorName, dir.path, strconv.FormatBool(dir.temporary), j.users.ID}, Env: daemonEnv(), Dir: "/",
		Stderr: &j.stderr, ExtraFiles: []*os.File{dir.lock}, SysProcAttr: &syscall.SysProcAttr{Setsid: true},
	}
	var err error
	if j.stdin, err = j.cmd.StdinPipe(); err == nil {
		err = j.cmd.Start()
	}
	if err != nil {
		return nil, fmt.Errorf("start %s: %w", janitorName, err)
	}
	return j, nil
}

// stop lets the janitor work, and waits for it.
func (j *janitor) stop() error {
	_, _ = j.stdin.Write([]byte{0}) // if it has exited, Wait says how
	_ = j.stdin.Close()
	if err := j.cmd.Wait(); err != nil {
		return fmt.Errorf("clean up: %w: %s", err, localcluster.LastLine(j.stderr.String()))
	}
	return nil
}

// janitorMain takes the directory, whether it is temporary, and the ID of janitor.users. Input means that the owner is alive, and
// removes a temporary directory itself.
func janitorMain(args []string) int {
	if len(args) != 3 {
		return 2
	}
	signal.Ignore(syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP) // a service manager signals all processes
	dir, temporary := args[0], args[1] == "true"
	said, _ := io.Copy(io.Discard, os.Stdin)
	err := killUsers(dir, jobtree.Job{ID: args[2], UID: os.Getuid()})
	if said == 0 && temporary {
		_ = syscall.Close(lockFile)
		err = errors.Join(err, removeWhenUnused(dir))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}

// killUsers kills the jobs of all nodes, and the other processes that were started for the cluster.
func killUsers(dir string, users jobtree.Job) error {
	machines, err := os.ReadDir(filepath.Join(dir, "run"))
	if errors.Is(err, os.ErrNotExist) { // the start was interrupted, or a command has removed it
		err = nil
	}
	for _, m := range machines {
		err = errors.Join(err, noded.KillJobs(filepath.Join(dir, "run", m.Name())))
	}
	return errors.Join(err, users.Kill())
}

package devcluster

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/internal/noded"
	"lock_gulmd/cmd/internal/proc"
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
	// mark is the entry of Cluster.Environ by which it finds the processes that were started for the cluster.
	mark string
}

func startJanitor(dir *directory) (*janitor, error) {
	j := &janitor{mark: "_GULM_DEV_" + rand.Text() + "=1"}
	j.cmd = &exec.Cmd{
		Path: "/proc/self/exe", Args: []string{janitorName, dir.path, strconv.FormatBool(dir.temporary), j.mark}, Env: daemonEnv(), Dir: "/",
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

// janitorMain takes the directory, whether it is temporary, and janitor.mark. Input means that the owner is alive, and
// removes a temporary directory itself.
func janitorMain(args []string) int {
	if len(args) != 3 {
		return 2
	}
	signal.Ignore(syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP) // a service manager signals all processes
	dir, temporary := args[0], args[1] == "true"
	said, _ := io.Copy(io.Discard, os.Stdin)
	err := killUsers(dir, args[2])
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

// killUsers kills the guards and jobs of all nodes, and the other processes that were started for the cluster.
func killUsers(dir, mark string) error {
	machines, err := os.ReadDir(filepath.Join(dir, "run"))
	if errors.Is(err, os.ErrNotExist) { // the start was interrupted, or a command has removed it
		err = nil
	}
	for _, m := range machines {
		err = errors.Join(err, noded.KillJobs(filepath.Join(dir, "run", m.Name())))
	}
	const rounds = 10 // for processes that fork during a search
	for range rounds {
		users := jobtree.Tree{Known: findMarked(mark)}
		if len(users.Known) == 0 {
			break
		}
		err = errors.Join(err, users.KillAndWait())
	}
	return err
}

// findMarked returns the processes that have an entry in their environment.
func findMarked(entry string) (all []jobtree.Process) {
	files, _ := filepath.Glob("/proc/[0-9]*/environ") // the pattern is valid
	for _, file := range files {
		pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(file)))
		p, err := proc.Find(pid, 0)
		env, _ := os.ReadFile(file) // that of another user is closed
		if err == nil && slices.Contains(strings.Split(string(env), "\x00"), entry) {
			all = append(all, p.InJob())
		}
	}
	return all
}

package noded

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	nodelogin "lock_gulmd/client/machine"
	"lock_gulmd/cmd/internal/noded/programs"
	"lock_gulmd/cmd/internal/proc"
	"lock_gulmd/proto/timing"
)

const (
	// jobBlocks and jobInodes are what the start of one job needs in the run directory: the records of its session and of the job, a
	// copy of one while it is replaced, the empty family file, and with a lease the link that names its process.
	jobBlocks = 3
	jobInodes = 5
	// roomPeriod is how often that room is checked.
	roomPeriod = 2 * time.Second
)

// watchRoom reports a run directory in which no job could start, a deleted socket, and a lack of file descriptors, until the daemon
// ends. It does not wait for a job to fail, and writes nothing, which could take the last block from a job.
func (d *nodeDaemon) watchRoom() {
	var since time.Time // zero while there is room
	for more := true; more; more = timing.Sleep(d.programs.Context(), roomPeriod) {
		kind, err := findLack(d.settings.RunDir)
		if err == nil {
			kind, err = nodelogin.WaitSocket, d.checkSockets()
		}
		if err == nil {
			since = time.Time{}
			d.showRoom(nil)
			continue
		}
		text := err.Error()
		if since.IsZero() {
			since = time.Now()
			d.log.Warn("no job or application can start", "err", text)
		}
		d.showRoom([]nodelogin.NodeWait{{Kind: kind, Text: text, Since: since}})
	}
}

// expectSocket makes watchRoom check a socket that has been created.
func (d *nodeDaemon) expectSocket(s *socket) {
	d.faults.mu.Lock()
	defer d.faults.mu.Unlock()
	d.faults.sockets = append(d.faults.sockets, filepath.Join(d.settings.RunDir, s.name))
	if lockspace := s.lockspaces.ConfinedTo(); lockspace != "" {
		d.faults.sockets = append(d.faults.sockets, filepath.Join(d.settings.RunDir, programs.LockspaceDir(lockspace), lockspaceSocket))
	}
}

// checkSockets returns an error if one of them is gone.
func (d *nodeDaemon) checkSockets() error {
	d.faults.mu.Lock()
	paths := d.faults.sockets
	d.faults.mu.Unlock()
	for _, path := range paths {
		if _, err := os.Lstat(path); errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("socket %s has been deleted", path)
		}
	}
	return nil
}

// findLack returns no error if a job could start.
func findLack(runDir string) (nodelogin.WaitKind, error) {
	switch fd, err := unix.Open("/", unix.O_PATH|unix.O_CLOEXEC, 0); {
	case err == nil:
		_ = unix.Close(fd)
	case errors.Is(err, unix.EMFILE):
		return nodelogin.WaitDescriptors, fmt.Errorf("it has reached its limit of %d open files", proc.OpenFiles())
	case errors.Is(err, unix.ENFILE):
		return nodelogin.WaitDescriptors, errors.New("the machine has reached its limit of open files, fs.file-max")
	}
	var fs unix.Statfs_t
	err := unix.Statfs(runDir, &fs)
	if err == nil {
		err = checkRoom(&fs)
	}
	if err != nil {
		return nodelogin.WaitRunDirectory, fmt.Errorf("run directory %s: %w", runDir, err)
	}
	return "", nil
}

// checkRoom takes a total of 0 as unlimited.
func checkRoom(fs *unix.Statfs_t) error {
	switch {
	case fs.Flags&unix.ST_RDONLY != 0:
		return errors.New("its file system is read-only, and must be mounted for writing")
	case fs.Blocks > 0 && fs.Bavail < jobBlocks:
		return errors.New("its file system is full")
	case fs.Files > 0 && fs.Ffree < jobInodes:
		return errors.New("its file system is out of inodes")
	}
	return nil
}

package noded

import (
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/client"
	"lock_gulmd/proto/timing"
)

const (
	// jobBlocks and jobInodes are what the start of one job needs in the run directory: the records of its session and of the job, a
	// copy of one while it is replaced, and the empty family file.
	jobBlocks = 3
	jobInodes = 4
	// roomPeriod is how often that room is checked.
	roomPeriod = 2 * time.Second
)

// watchRoom reports a run directory in which no job could start, until the daemon ends. It does not wait for one to fail, and writes
// nothing, which could take the last block from a job.
func (d *nodeDaemon) watchRoom() {
	var since time.Time // zero while there is room
	for more := true; more; more = timing.Sleep(d.programs.Context(), roomPeriod) {
		var fs unix.Statfs_t
		err := unix.Statfs(d.settings.RunDir, &fs)
		if err == nil {
			err = checkRoom(&fs)
		}
		if err == nil {
			since = time.Time{}
			d.showRoom(nil)
			continue
		}
		text := fmt.Sprintf("run directory %s: %v", d.settings.RunDir, err)
		if since.IsZero() {
			since = time.Now()
			d.log.Warn("no job or application can start", "err", text)
		}
		d.showRoom([]client.NodeWait{{Kind: client.WaitRunDirectory, Text: text, Since: since}})
	}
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

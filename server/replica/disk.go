package replica

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// Names inside the data folder.
const (
	lockFile     = "lock"
	voteFile     = "vote" // term, vote, copies of the small files
	boltLogFile  = "log.bolt"
	walFolder    = "log.wal"
	snapFolder   = "snapshots" // named by raft
	identityFile = "identity.json"
	peersFile    = "peers.json"
	snapRetain   = 2
)

// disk is everything that one server keeps.
type disk struct {
	name   string // for messages: the folder
	remedy string // for messages: see Config.remedy
	log    logStore
	file   fileLog // the same log; nil for Memory
	store  string  // its kind; "" for Memory
	stable raft.StableStore
	snaps  raft.SnapshotStore
	names  func() ([]string, error) // names of all finished snapshots, readable or not
	drop   func(name string) error  // removes a finished snapshot durably
	tidy   func() error             // removes unfinished snapshots; only for a disk that has been verified
	files  copiedFiles
	free   func() (Space, error)   // without a level
	probe  func(size uint64) error // fails unless so many bytes can be allocated
	member *membership             // outside the folder
	close  func() error

	// doubts say what the disk may have forgotten. A server that has any must not help
	// to elect a master until it has caught up with the others.
	doubts  []string
	repairs []string // files whose damage does no harm
	// lost is the newest entry of the log known to be unreadable, with lostFile its file;
	// 0 for none.
	lost     uint64
	lostFile string
}

// smallFiles keeps files of a few kilobytes, each replaced as a whole.
type smallFiles interface {
	// load returns nil when there is no such file.
	load(name string) ([]byte, error)
	// save returns when the file is durable.
	save(name string, data []byte) error
}

func openDisk(cfg Config, rl hclog.Logger) (*disk, error) {
	if cfg.Memory != nil {
		d, err := cfg.Memory.open()
		if err == nil {
			d.remedy = cfg.remedy()
		}
		return d, err
	}
	if err := checkRelease(cfg.Dir); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("data folder: %w", err)
	}

	var closers closeList
	lock, err := lockFolder(cfg.Dir)
	if err != nil {
		return nil, err
	}
	closers.add(lock.Close)
	if err := checkSpace(cfg); err != nil {
		return nil, errors.Join(err, closers.close())
	}

	member, err := openMembership(cfg)
	if err != nil {
		return nil, errors.Join(err, closers.close())
	}
	d := &disk{
		name:   cfg.Dir,
		remedy: cfg.remedy(),
		files:  copiedFiles{inner: folder(cfg.Dir)},
		free:   func() (Space, error) { return freeSpace(cfg.Dir) },
		probe:  func(size uint64) error { return probeSpace(cfg.Dir, size) },
		member: member,
	}
	if err := d.openStores(cfg, rl, &closers); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", cfg.Dir, err), closers.close())
	}
	d.close = closers.close
	return d, nil
}

func (d *disk) openStores(cfg Config, rl hclog.Logger, closers *closeList) error {
	stable, err := openRecord(filepath.Join(cfg.Dir, voteFile))
	if err != nil {
		return fmt.Errorf("term and vote: %w", err)
	}
	closers.add(stable.Close)
	d.stable, d.files.stable = stable, stable
	if stable.doubt != "" {
		d.doubts = append(d.doubts, stable.doubt)
	}

	if err := d.openLog(cfg); err != nil {
		return fmt.Errorf("log: %w", err)
	}
	closers.add(func() error { return d.file.Close() }) // switchStore may replace it

	var snaps raft.SnapshotStore
	err = lendInode(cfg.Dir, func() (err error) {
		snaps, err = raft.NewFileSnapshotStoreWithLogger(cfg.Dir, snapRetain, rl)
		return err
	})
	if err != nil {
		return err
	}
	d.snaps = flushingSnaps{snaps, filepath.Join(cfg.Dir, snapFolder)}
	d.names = func() ([]string, error) { return snapshotNames(filepath.Join(cfg.Dir, snapFolder)) }
	d.drop = func(name string) error { return dropSnapshot(filepath.Join(cfg.Dir, snapFolder), name) }
	d.tidy = func() error { return removeUnfinished(filepath.Join(cfg.Dir, snapFolder)) }
	return syncFolder(cfg.Dir)
}

// snapshotNames lists the finished snapshots in path.
func snapshotNames(path string) ([]string, error) {
	entries, err := os.ReadDir(path)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, e := range entries {
		if e.IsDir() && !strings.HasSuffix(e.Name(), ".tmp") {
			names = append(names, e.Name())
		}
	}
	return names, nil
}

// removeUnfinished deletes the snapshots in path that were being written when the process
// ended: raft leaves them there.
func removeUnfinished(path string) error {
	entries, err := os.ReadDir(path)
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), ".tmp") {
			err = errors.Join(err, os.RemoveAll(filepath.Join(path, e.Name())))
		}
	}
	return err
}

// dropSnapshot removes a finished snapshot from the folder dir.
func dropSnapshot(dir, name string) error {
	unfinished := filepath.Join(dir, name+".tmp")
	if err := os.Rename(filepath.Join(dir, name), unfinished); err != nil {
		return err
	}
	return errors.Join(syncFolder(dir), os.RemoveAll(unfinished))
}

// lockFolder keeps a second process away from dir for as long as the file is open.
func lockFolder(dir string) (*os.File, error) {
	f, err := os.OpenFile(filepath.Join(dir, lockFile), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("data folder: %w", err)
	}
	err = syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if err == nil {
		return f, nil
	}
	_ = f.Close()
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return nil, fmt.Errorf("%w: another process has locked %s; is lock_gulmd running already?", ErrLocked, dir)
	}
	return nil, fmt.Errorf("cannot lock %s: %w", dir, err)
}

// folder keeps small files in a directory.
type folder string

func (f folder) load(name string) ([]byte, error) {
	b, err := os.ReadFile(filepath.Join(string(f), name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return b, err
}

func (f folder) save(name string, data []byte) error {
	path := filepath.Join(string(f), name)
	tmp, err := os.OpenFile(path+".tmp", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = tmp.Write(data)
	if err == nil {
		err = tmp.Sync()
	}
	if err = errors.Join(err, tmp.Close()); err != nil {
		return errors.Join(err, os.Remove(tmp.Name()))
	}
	if err := os.Rename(path+".tmp", path); err != nil {
		return err
	}
	return syncFolder(string(f))
}

func (f folder) remove(name string) error {
	if err := os.Remove(filepath.Join(string(f), name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return syncFolder(string(f))
}

func syncFolder(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// closeList closes in reverse order.
type closeList struct{ fns []func() error }

func (c *closeList) add(f func() error) { c.fns = append(c.fns, f) }

func (c *closeList) close() error {
	var errs []error
	for i := len(c.fns) - 1; i >= 0; i-- {
		errs = append(errs, c.fns[i]())
	}
	c.fns = nil
	return errors.Join(errs...)
}

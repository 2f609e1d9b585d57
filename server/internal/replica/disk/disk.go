package disk

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/storage"
)

// Names inside the data folder.
const (
	LockFile     = "lock"
	VoteFile     = "vote" // term, vote, copies of the small files
	WALFolder    = "log.wal"
	SnapFolder   = "snapshots" // named by raft
	IdentityFile = "identity.json"
)

// Disk is everything that one server keeps.
type Disk struct {
	Name   string // for messages: the folder
	remedy string // for messages: see Config.Remedy
	Log    storage.Log
	File   storage.FileLog // the same log; nil for Memory
	Store  string          // its kind; "" for Memory
	Stable raft.StableStore
	Snaps  raft.SnapshotStore
	Names  func() ([]string, error) // names of all finished snapshots, readable or not
	Drop   func(name string) error  // removes a finished snapshot durably
	tidy   func() error             // removes unfinished snapshots; only for a disk that has been verified
	Files  CopiedFiles
	Free   func() (storage.Space, error) // without a level
	Probe  func(size uint64) error       // fails unless so many bytes can be allocated
	Sync   func() error                  // makes a synced write that stores nothing
	Member *storage.Membership           // outside the folder
	Close  func() error

	// Doubts say what the disk may have forgotten. A server that has any must not help
	// to elect a master until it has caught up with the others.
	Doubts  []string
	repairs []string // files whose damage does no harm
	// Lost is the newest entry of the log known to be unreadable, with lostFile its file;
	// 0 for none.
	Lost     uint64
	lostFile string
}

// Open locks a data directory and opens its stores. It returns ErrLocked if another process uses it.
func Open(cfg Config, rl hclog.Logger) (*Disk, error) {
	if cfg.Memory != nil {
		d, err := OpenMemory(cfg.Memory)
		if err == nil {
			d.remedy = cfg.Remedy
		}
		return d, err
	}
	if err := checkRelease(cfg.Dir); err != nil {
		return nil, err
	}
	if err := storage.MakeFolder(cfg.Dir); err != nil {
		return nil, fmt.Errorf("data directory: %w", err)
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

	member, err := storage.OpenMembership(cfg.MembershipDir, cfg.Cluster, cfg.Server, cfg.Dir)
	if err != nil {
		return nil, errors.Join(err, closers.close())
	}
	scratch := &scratchFile{dir: cfg.Dir}
	closers.add(scratch.close)
	d := &Disk{
		Name:   cfg.Dir,
		remedy: cfg.Remedy,
		Files:  CopiedFiles{Inner: storage.NewFolder(cfg.Dir)},
		Free:   func() (storage.Space, error) { return storage.FreeSpace(cfg.Dir) },
		Probe:  func(size uint64) error { return probeSpace(cfg.Dir, size) },
		Sync:   scratch.sync,
		Member: member,
	}
	if err := d.openStores(cfg, rl, &closers); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", cfg.Dir, err), closers.close())
	}
	d.Close = closers.close
	return d, nil
}

func (d *Disk) openStores(cfg Config, rl hclog.Logger, closers *closeList) error {
	stable, err := storage.OpenRecord(filepath.Join(cfg.Dir, VoteFile))
	if err != nil {
		return fmt.Errorf("term and vote: %w", err)
	}
	closers.add(stable.Close)
	d.Stable, d.Files.Stable = stable, stable
	if stable.Doubt != "" {
		d.Doubts = append(d.Doubts, stable.Doubt)
	}

	if err := d.openLog(cfg); err != nil {
		return fmt.Errorf("log: %w", err)
	}
	closers.add(func() error { return d.File.Close() }) // SwitchStore may replace it

	var snaps raft.SnapshotStore
	err = lendInode(cfg.Dir, func() (err error) {
		snaps, err = raft.NewFileSnapshotStoreWithLogger(cfg.Dir, storage.SnapRetain, rl)
		return err
	})
	if err != nil {
		return err
	}
	d.Snaps = storage.FlushingSnaps{SnapshotStore: snaps, Dir: filepath.Join(cfg.Dir, SnapFolder)}
	d.Names = func() ([]string, error) { return SnapshotNames(filepath.Join(cfg.Dir, SnapFolder)) }
	d.Drop = func(name string) error { return dropSnapshot(filepath.Join(cfg.Dir, SnapFolder), name) }
	d.tidy = func() error { return removeUnfinished(filepath.Join(cfg.Dir, SnapFolder)) }
	// A killed process may have left the name of a snapshot unsynced, for which this one removes entries of the log.
	if err := storage.SyncFolder(filepath.Join(cfg.Dir, SnapFolder)); err != nil {
		return err
	}
	return storage.SyncFolder(cfg.Dir)
}

// lockFolder keeps a second process away from dir for as long as the file is open.
func lockFolder(dir string) (*os.File, error) {
	f, err := os.OpenFile(filepath.Join(dir, LockFile), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("data directory: %w", err)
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

// checkRelease rejects a data directory of release 2a4989d, the last one that kept term and vote in stable.bolt.
// It must come before any write: the directory is the input of the migration, and the way back.
func checkRelease(dir string) error {
	if _, err := os.Lstat(filepath.Join(dir, "stable.bolt")); err != nil {
		return nil // other errors are reported when the directory is opened
	}
	return fmt.Errorf("%s is a data directory of a build before 0.1.0 and was not changed: "+
		"stop all lock servers and convert it with gulm_migrate (deploy/tools/migrate); see deploy/tools/migrate/README.md", dir)
}

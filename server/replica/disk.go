package replica

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"lock_gulmd/server/replica/internal/storage"
)

// Names inside the data folder.
const (
	lockFile     = "lock"
	voteFile     = "vote" // term, vote, copies of the small files
	walFolder    = "log.wal"
	snapFolder   = "snapshots" // named by raft
	identityFile = "identity.json"
)

// disk is everything that one server keeps.
type disk struct {
	name   string // for messages: the folder
	remedy string // for messages: see Config.remedy
	log    storage.Log
	file   storage.FileLog // the same log; nil for Memory
	store  string          // its kind; "" for Memory
	stable raft.StableStore
	snaps  raft.SnapshotStore
	names  func() ([]string, error) // names of all finished snapshots, readable or not
	drop   func(name string) error  // removes a finished snapshot durably
	tidy   func() error             // removes unfinished snapshots; only for a disk that has been verified
	files  copiedFiles
	free   func() (Space, error)   // without a level
	probe  func(size uint64) error // fails unless so many bytes can be allocated
	sync   func() error            // makes a synced write that stores nothing
	member *storage.Membership     // outside the folder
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
	d := &disk{
		name:   cfg.Dir,
		remedy: cfg.remedy(),
		files:  copiedFiles{inner: storage.NewFolder(cfg.Dir)},
		free:   func() (Space, error) { return storage.FreeSpace(cfg.Dir) },
		probe:  func(size uint64) error { return probeSpace(cfg.Dir, size) },
		sync:   scratch.sync,
		member: member,
	}
	if err := d.openStores(cfg, rl, &closers); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", cfg.Dir, err), closers.close())
	}
	d.close = closers.close
	return d, nil
}

func (d *disk) openStores(cfg Config, rl hclog.Logger, closers *closeList) error {
	stable, err := storage.OpenRecord(filepath.Join(cfg.Dir, voteFile))
	if err != nil {
		return fmt.Errorf("term and vote: %w", err)
	}
	closers.add(stable.Close)
	d.stable, d.files.stable = stable, stable
	if stable.Doubt != "" {
		d.doubts = append(d.doubts, stable.Doubt)
	}

	if err := d.openLog(cfg); err != nil {
		return fmt.Errorf("log: %w", err)
	}
	closers.add(func() error { return d.file.Close() }) // switchStore may replace it

	var snaps raft.SnapshotStore
	err = lendInode(cfg.Dir, func() (err error) {
		snaps, err = raft.NewFileSnapshotStoreWithLogger(cfg.Dir, storage.SnapRetain, rl)
		return err
	})
	if err != nil {
		return err
	}
	d.snaps = storage.FlushingSnaps{SnapshotStore: snaps, Dir: filepath.Join(cfg.Dir, snapFolder)}
	d.names = func() ([]string, error) { return snapshotNames(filepath.Join(cfg.Dir, snapFolder)) }
	d.drop = func(name string) error { return dropSnapshot(filepath.Join(cfg.Dir, snapFolder), name) }
	d.tidy = func() error { return removeUnfinished(filepath.Join(cfg.Dir, snapFolder)) }
	// A killed process may have left the name of a snapshot unsynced, for which this one removes entries of the log.
	if err := storage.SyncFolder(filepath.Join(cfg.Dir, snapFolder)); err != nil {
		return err
	}
	return storage.SyncFolder(cfg.Dir)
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
	return errors.Join(storage.SyncFolder(dir), os.RemoveAll(unfinished))
}

// lockFolder keeps a second process away from dir for as long as the file is open.
func lockFolder(dir string) (*os.File, error) {
	f, err := os.OpenFile(filepath.Join(dir, lockFile), os.O_RDWR|os.O_CREATE, 0o600)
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

// snapshots returns the finished snapshots as raft orders them, the newest first.
func (d *disk) snapshots() ([]storage.StoredSnapshot, error) {
	names, err := d.names()
	if err != nil {
		return nil, err
	}
	all := make([]storage.StoredSnapshot, len(names))
	for i, name := range names {
		s := &all[i]
		if s.At.Term, s.At.Index, s.Msec, err = storage.ParseSnapshotName(name); err != nil {
			return nil, d.damaged("%w", err)
		}
		s.Name = name
	}
	slices.SortFunc(all, func(a, b storage.StoredSnapshot) int {
		return cmp.Or(cmp.Compare(b.At.Term, a.At.Term), cmp.Compare(b.At.Index, a.At.Index), cmp.Compare(b.Msec, a.Msec))
	})
	return all, nil
}

// newestSnapshot returns the newest snapshot and its last entry; "" if there is none.
func (d *disk) newestSnapshot() (newest string, at storage.Position, err error) {
	all, err := d.snapshots()
	if len(all) == 0 {
		return "", storage.Position{}, err
	}
	return all[0].Name, all[0].At, nil
}

func (d *disk) readHistory() (*storage.History, error) {
	first, err := d.log.FirstIndex()
	if err != nil {
		return nil, err
	}
	snapshots, err := d.snapshots()
	if err != nil {
		return nil, err
	}
	return storage.NewHistory(first, snapshots, d.termAt)
}

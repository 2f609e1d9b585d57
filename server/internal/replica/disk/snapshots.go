package disk

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"lock_gulmd/server/internal/replica/storage"
)

// snapshots returns the finished snapshots as raft orders them, the newest first.
func (d *Disk) snapshots() ([]storage.StoredSnapshot, error) {
	names, err := d.Names()
	if err != nil {
		return nil, err
	}
	all := make([]storage.StoredSnapshot, len(names))
	for i, name := range names {
		s := &all[i]
		if s.At.Term, s.At.Index, s.Msec, err = storage.ParseSnapshotName(name); err != nil {
			return nil, d.Damaged("%w", err)
		}
		s.Name = name
	}
	slices.SortFunc(all, func(a, b storage.StoredSnapshot) int {
		return cmp.Or(cmp.Compare(b.At.Term, a.At.Term), cmp.Compare(b.At.Index, a.At.Index), cmp.Compare(b.Msec, a.Msec))
	})
	return all, nil
}

// NewestSnapshot returns the newest snapshot and its last entry; "" if there is none.
func (d *Disk) NewestSnapshot() (newest string, at storage.Position, err error) {
	all, err := d.snapshots()
	if len(all) == 0 {
		return "", storage.Position{}, err
	}
	return all[0].Name, all[0].At, nil
}

// ReadHistory returns which entries the log and the snapshots hold.
func (d *Disk) ReadHistory() (*storage.History, error) {
	first, err := d.Log.FirstIndex()
	if err != nil {
		return nil, err
	}
	snapshots, err := d.snapshots()
	if err != nil {
		return nil, err
	}
	return storage.NewHistory(first, snapshots, d.termAt)
}

// SnapshotNames lists the finished snapshots in path.
func SnapshotNames(path string) ([]string, error) {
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

// DropSnapshots removes the snapshots that hold the entry with the given index, but only if the rest of the disk
// has all that they contain: the log from its first entry on, or behind an older snapshot that is intact.
func (d *Disk) DropSnapshots(from uint64) error {
	snapshots, err := d.snapshots()
	if err != nil {
		return err
	}
	var lost []string
	var kept storage.StoredSnapshot
	for _, s := range snapshots {
		switch {
		case s.At.Index >= from:
			lost = append(lost, s.Name)
		case kept.Name == "":
			kept = s
		}
	}
	if len(lost) == 0 {
		return nil
	}

	if !d.rebuildsFrom(kept.Name, kept.At) {
		return d.OnlyLostSnapshot(lost[0])
	}
	for _, name := range lost {
		if err := d.Drop(name); err != nil {
			return fmt.Errorf("snapshot %s holds lost entries and cannot be removed: %w", name, err)
		}
	}
	return nil
}

// rebuildsFrom reports whether a snapshot, "" for none, is intact and the log continues it without a gap.
func (d *Disk) rebuildsFrom(snapshot string, at storage.Position) bool {
	h, err := d.ReadHistory()
	if err != nil || h.Begin > at.Index+1 || d.verifyLog(at.Index) != nil {
		return false
	}
	has, err := h.Has(at)
	return err == nil && has && (snapshot == "" || (&storage.SnapStore{Inner: d.Snaps}).Verify(snapshot) == nil)
}

// OnlyLostSnapshot is the error of a disk that cannot go back to before the entries that the cluster has lost.
func (d *Disk) OnlyLostSnapshot(name string) error {
	return d.Damaged("snapshot %s holds entries that the cluster has lost, and the state before them cannot be rebuilt", name)
}

package disk

import (
	"errors"
	"fmt"

	"lock_gulmd/server/internal/replica/storage"
)

// Begun is in the identity of a disk from before a new cluster is written to it until that is
// complete. The new cluster counts once it is in the roster.
type Begun struct {
	Cluster string `json:"cluster"`
	Term    uint64 `json:"term"` // of the snapshot with which it begins; all others have lower ones
}

// finishBeginning completes a new cluster that counts: only the snapshot with which it begins may be
// left of what the disk holds. Of one that does not count it removes everything.
func (id *Identity) finishBeginning(d *Disk) error {
	if id.Begun == nil {
		return nil
	}
	counts := id.Roster.Cluster == id.Begun.Cluster
	if counts {
		if err := d.checkBeginning(id.Begun); err != nil {
			return err
		}
	}
	snapshots, err := d.snapshots()
	if err != nil {
		return err
	}
	for _, s := range snapshots {
		// A new cluster that counts keeps only its own snapshot. Otherwise the old cluster keeps all others.
		if counts == (s.At.Term == id.Begun.Term) {
			continue
		}
		if err := d.Drop(s.Name); err != nil {
			return fmt.Errorf("snapshot %s belongs to another cluster and cannot be removed: %w", s.Name, err)
		}
	}
	if !counts {
		return id.endBeginning(d)
	}

	first, err := d.Log.FirstIndex()
	if err != nil {
		return err
	}
	last, err := d.Log.LastIndex()
	if err != nil {
		return err
	}
	if last > 0 {
		if err := d.Log.DeleteRange(first, last); err != nil {
			return err
		}
	}
	term, err := d.Stable.GetUint64([]byte(storage.TermKey))
	if err != nil && !storage.Absent(err) || term >= id.Begun.Term {
		return err
	}
	return d.Stable.SetUint64([]byte(storage.TermKey), id.Begun.Term)
}

// endBeginning notes that a new cluster is complete, or removed.
func (id *Identity) endBeginning(d *Disk) error {
	if id.Begun == nil {
		return nil
	}
	id.Begun = nil
	return id.Save(d.Files)
}

// checkBeginning returns an error unless the disk is as a recovery leaves it: the snapshot with which the new cluster
// begins is intact, and nothing has happened since. Only then the old cluster's data may be removed.
func (d *Disk) checkBeginning(b *Begun) error {
	name, _, err := d.NewestSnapshot()
	if err != nil {
		return err
	}
	e, err := d.ReadEnds()
	switch {
	case err != nil:
		return err
	case e.snapTerm < b.Term:
		err = errors.New("its snapshot is missing")
	case e.newestTerm() > b.Term:
		err = fmt.Errorf("there are entries of term %d already", e.newestTerm())
	default:
		err = (&storage.SnapStore{Inner: d.Snaps}).Verify(name)
	}
	if err != nil {
		return d.Damaged("the recovery that begins a new cluster in term %d cannot be completed: %w", b.Term, err)
	}
	return nil
}

package disk

import (
	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/storage"
)

// VerifyAndTidy removes unfinished snapshots and switches the log store once the disk is known to be good. On a damaged
// one they may be the only copy of the state.
func (d *Disk) VerifyAndTidy(cfg Config) error {
	if cfg.NoVerify {
		return nil
	}
	if err := d.VerifyData(); err != nil {
		return err
	}
	if b, bolt := d.File.(*storage.BoltLog); bolt {
		if err := b.DropLost(); err != nil {
			return err
		}
	}
	if err := d.tidy(); err != nil {
		return err
	}
	return d.SwitchStore(cfg)
}

// VerifyData checks the newest snapshot and every entry behind it before raft
// sees them: raft would fall back to an older snapshot in silence and then panic.
func (d *Disk) VerifyData() error {
	newest, snap, err := d.NewestSnapshot()
	if err != nil {
		return err
	}
	if newest != "" {
		if err := (&storage.SnapStore{Inner: d.Snaps}).Verify(newest); err != nil {
			return d.Damaged("snapshot %s: %w", newest, err)
		}
	}

	// Later entries would not fit behind a log that does not belong to the snapshot.
	ends, err := d.ReadEnds()
	if err != nil {
		return err
	}
	if ends.apart() {
		return d.dropSupersededLog(ends)
	}
	return d.verifyLog(snap.Index)
}

func (d *Disk) verifyLog(snapIndex uint64) error {
	first, err := d.Log.FirstIndex()
	if err != nil {
		return err
	}
	last, err := d.Log.LastIndex()
	if err != nil {
		return err
	}

	if last == 0 {
		return nil
	}

	// Entries are numbered without gaps, and terms never decrease.
	var term uint64
	for i := max(first, snapIndex+1); i <= last; i++ {
		var l raft.Log
		if err := d.Log.GetLog(i, &l); err != nil {
			return d.Damaged("entry %d cannot be read: %w", i, err)
		}
		if l.Index != i || l.Term < term {
			return d.Damaged("entry %d claims to be entry %d of term %d", i, l.Index, l.Term)
		}

		if err := storage.CheckEntry(&l); err != nil {
			return d.Damaged("%w", err)
		}
		term = l.Term
	}
	return nil
}

// dropSupersededLog removes a log that does not lead up to the newest snapshot, which must have been verified. That
// is what remains if the process ends while it installs a snapshot. A log that is newer than the snapshot is kept.
func (d *Disk) dropSupersededLog(e ends) error {
	if (storage.Position{Term: e.snapTerm, Index: e.snapIndex}).Before(storage.Position{Term: e.lastTerm, Index: e.last}) {
		return d.Damaged("the log, which ends at entry %d of term %d, contradicts the older snapshot of entry %d of term %d",
			e.last, e.lastTerm, e.snapIndex, e.snapTerm)
	}
	return d.Log.DeleteRange(e.first, e.last)
}

// ends are where the log and the newest snapshot end; zeros for those that there are not.
type ends struct {
	first, last, lastTerm uint64 // of the log
	snapIndex, snapTerm   uint64
	termThere             uint64 // of the log's entry snapIndex, 0 if it has none
}

// ReadEnds returns where the log and the newest snapshot end.
func (d *Disk) ReadEnds() (e ends, err error) {
	if e.first, err = d.Log.FirstIndex(); err != nil {
		return e, err
	}
	if e.last, err = d.Log.LastIndex(); err != nil {
		return e, err
	}
	_, snap, err := d.NewestSnapshot()
	if err != nil {
		return e, err
	}
	e.snapTerm, e.snapIndex = snap.Term, snap.Index

	if e.lastTerm, err = d.termAt(e.last); err == nil {
		e.termThere, err = d.termAt(e.snapIndex)
	}
	return e, err
}

// termAt returns the term of the log's entry index, 0 if there is none.
func (d *Disk) termAt(index uint64) (uint64, error) {
	var l raft.Log
	if err := d.Log.GetLog(index, &l); err != nil && !storage.Absent(err) {
		return 0, d.Damaged("entry %d cannot be read: %w", index, err)
	}
	return l.Term, nil
}

func (e ends) newestTerm() uint64 { return max(e.lastTerm, e.snapTerm) }

// apart reports whether the log ends before the newest snapshot or contradicts it. That is
// what remains if the process ends while it takes over a snapshot from another server, or
// of an old copy.
func (e ends) apart() bool {
	endsBefore := e.last < e.snapIndex || e.lastTerm < e.snapTerm
	contradicts := e.termThere != 0 && e.termThere != e.snapTerm
	return e.last > 0 && (endsBefore || contradicts)
}

package replica

import (
	"errors"
	"fmt"

	"lock_gulmd/server/replica/internal/storage"
)

// stopAndKeep ends the server and fails all further calls to its log, so that the files stay as they are.
func (r *Replica) stopAndKeep(cause error) {
	r.Fail(cause)
	r.guard.Poison(cause)
}

// checkRemoved is called before raft removes the end of the log. It ends a server that has applied some of these entries:
// they were committed, and then forgotten by the servers that have opened a doubt since. raft would not apply what
// takes their place, so the machine has to be rebuilt by a restart.
func (r *Replica) checkRemoved(from uint64) {
	running := r.transport.Raft()
	if running == nil || r.catchUp.incoming.Load() != nil {
		return // the leader's snapshot is on the disk and in the machine, and replaces the whole log
	}
	applied := running.AppliedIndex()
	if from > applied {
		return
	}

	lost := fmt.Errorf("the cluster has lost entries %d to %d, which this server has applied", from, applied)
	if err := r.disk.dropSnapshots(from); err != nil {
		r.stopAndKeep(fmt.Errorf("%w: %w", lost, err))
		return
	}
	r.stopAndKeep(fmt.Errorf("%w: start it again, it then goes on with what the others know", lost))
}

// dropSnapshots removes the snapshots that hold the entry with the given index, but only if the rest of the disk
// has all that they contain: the log from its first entry on, or behind an older snapshot that is intact.
func (d *disk) dropSnapshots(from uint64) error {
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
		return d.onlyLostSnapshot(lost[0])
	}
	for _, name := range lost {
		if err := d.drop(name); err != nil {
			return fmt.Errorf("snapshot %s holds lost entries and cannot be removed: %w", name, err)
		}
	}
	return nil
}

// rebuildsFrom reports whether a snapshot, "" for none, is intact and the log continues it without a gap.
func (d *disk) rebuildsFrom(snapshot string, at storage.Position) bool {
	h, err := d.readHistory()
	if err != nil || h.Begin > at.Index+1 || d.verifyLog(at.Index) != nil {
		return false
	}
	has, err := h.Has(at)
	return err == nil && has && (snapshot == "" || (&storage.SnapStore{Inner: d.snaps}).Verify(snapshot) == nil)
}

// onlyLostSnapshot is the error of a disk that cannot go back to before the entries that the cluster has lost.
func (d *disk) onlyLostSnapshot(name string) error {
	return d.damaged("snapshot %s holds entries that the cluster has lost, and the state before them cannot be rebuilt", name)
}

// verifyAndTidy removes unfinished snapshots and switches the log store once the disk is known to be good. On a damaged
// one they may be the only copy of the state.
func (d *disk) verifyAndTidy(cfg Config) error {
	if cfg.hooks.noVerify {
		return nil
	}
	if err := d.verifyData(); err != nil {
		return err
	}
	if b, bolt := d.file.(*storage.BoltLog); bolt {
		if err := b.DropLost(); err != nil {
			return err
		}
	}
	if err := d.tidy(); err != nil {
		return err
	}
	return d.switchStore(cfg)
}

// dropSupersededLog removes a log that does not lead up to the newest snapshot, which must have been verified. That
// is what remains if the process ends while it installs a snapshot. A log that is newer than the snapshot is kept.
func (d *disk) dropSupersededLog(e ends) error {
	if (storage.Position{Term: e.snapTerm, Index: e.snapIndex}).Before(storage.Position{Term: e.lastTerm, Index: e.last}) {
		return d.damaged("the log, which ends at entry %d of term %d, contradicts the older snapshot of entry %d of term %d",
			e.last, e.lastTerm, e.snapIndex, e.snapTerm)
	}
	return d.log.DeleteRange(e.first, e.last)
}

// checkBeginning returns an error unless the disk is as a recovery leaves it: the snapshot with which the new cluster
// begins is intact, and nothing has happened since. Only then the old cluster's data may be removed.
func (d *disk) checkBeginning(b *begun) error {
	name, _, err := d.newestSnapshot()
	if err != nil {
		return err
	}
	e, err := d.readEnds()
	switch {
	case err != nil:
		return err
	case e.snapTerm < b.Term:
		err = errors.New("its snapshot is missing")
	case e.newestTerm() > b.Term:
		err = fmt.Errorf("there are entries of term %d already", e.newestTerm())
	default:
		err = (&storage.SnapStore{Inner: d.snaps}).Verify(name)
	}
	if err != nil {
		return d.damaged("the recovery that begins a new cluster in term %d cannot be completed: %w", b.Term, err)
	}
	return nil
}

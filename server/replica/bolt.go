package replica

import (
	"errors"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

// boltLog is raft-boltdb with the rules of logStore. By itself that store accepts gaps, and raft then keeps old
// entries, perhaps never committed, in front of a snapshot that it has installed.
type boltLog struct{ *raftboltdb.BoltStore }

var _ logStore = boltLog{}

// IsMonotonic implements raft.MonotonicLogStore.
func (boltLog) IsMonotonic() bool { return true }

// StoreLog implements raft.LogStore.
func (b boltLog) StoreLog(l *raft.Log) error { return b.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore.
func (b boltLog) StoreLogs(logs []*raft.Log) error {
	last, err := b.LastIndex()
	if err == nil {
		err = checkAppend(last, logs)
	}
	if err != nil {
		return err
	}
	return b.BoltStore.StoreLogs(logs)
}

// DeleteRange implements raft.LogStore.
func (b boltLog) DeleteRange(lo, hi uint64) error {
	first, err := b.FirstIndex()
	if err != nil {
		return err
	}
	last, err := b.LastIndex()
	if err == nil {
		err = checkDelete(first, last, lo, hi)
	}
	if err != nil {
		return err
	}
	return b.BoltStore.DeleteRange(lo, hi)
}

// dropBeforeGap removes what a bolt log of release 0.1.0 has in front of a gap. These entries are from before a snapshot
// was installed, and may never have been committed. The newest snapshot, which covers them, must have been verified.
func (d *disk) dropBeforeGap() error {
	if _, bolt := d.log.(boltLog); !bolt {
		return nil
	}
	e, err := d.readEnds()
	if err != nil || e.last == 0 {
		return err
	}
	for i := e.snapIndex; i > e.first; i-- {
		if errors.Is(d.log.GetLog(i, new(raft.Log)), raft.ErrLogNotFound) {
			return d.log.DeleteRange(e.first, i)
		}
	}
	return nil
}

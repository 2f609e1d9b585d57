package storage

import (
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"
)

// BoltLogFile is the name of a bolt log in the data directory.
const BoltLogFile = "log.bolt"

// Log is what all log stores offer: the entries, and a few keys of their
// own, which bind the folder to the server's identity. The entries have no gaps (checkAppend, checkDelete), so raft
// takes the same paths with each store. TestContract_Log holds them to it.
type Log interface {
	raft.LogStore
	raft.MonotonicLogStore
	raft.StableStore
}

// CheckAppend returns an error unless entries can follow a log that ends at last. An empty log, whose last is 0, may
// begin anywhere.
func CheckAppend(last uint64, logs []*raft.Log) error {
	for _, l := range logs {
		if l.Index == 0 || last > 0 && l.Index != last+1 || len(l.Extensions) > 0 {
			return fmt.Errorf("entry %d with %d bytes of extensions cannot follow entry %d", l.Index, len(l.Extensions), last)
		}
		last = l.Index
	}
	return nil
}

// CheckDelete returns an error if the removal of the entries lo to hi would leave a gap.
func CheckDelete(first, last, lo, hi uint64) error {
	if first < lo && lo <= hi && hi < last {
		return fmt.Errorf("entries %d to %d are in the middle of the log (%d to %d)", lo, hi, first, last)
	}
	return nil
}

// Absent reports whether err only says that a key or an entry is not there.
func Absent(err error) bool {
	return errors.Is(err, raft.ErrLogNotFound) || err.Error() == ErrNotFound.Error()
}

// FileLog is a log store in the data directory.
type FileLog interface {
	Log
	io.Closer
	// Damage returns what was found when the log was opened.
	Damage() logDamage
	// DiskSize returns the bytes that the log takes, and sizeBehind those of the entries behind an index.
	DiskSize() int64
	SizeBehind(index uint64) int64
	// Surplus returns the oldest entries that have to go for the log to take no more than keep bytes, but none behind the
	// entry covered; 0 and 0 if there are none.
	Surplus(keep int64, covered uint64) (first, last uint64)
}

// logDamage is what a log has lost, or may have.
type logDamage struct {
	// Lost is the newest entry known to be unreadable, with lostFile its file; 0 for none. The log begins behind it.
	Lost     uint64
	LostFile string
	Doubt    string // what else the log may have lost, or ""
}

// Position is an entry's place in the log.
type Position struct{ Term, Index uint64 }

// Before reports whether a log that ends at p is less complete than one that ends at q.
func (p Position) Before(q Position) bool {
	return p.Term < q.Term || p.Term == q.Term && p.Index < q.Index
}

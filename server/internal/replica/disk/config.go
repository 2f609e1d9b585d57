// Package disk opens a server's data directory, and finds out what it can be trusted with.
//
// Its rule: a disk that cannot prove that it has all that it has acknowledged is doubtful, and one whose data contradict
// each other is refused. Nothing is removed that may be the only copy of the state.
//
// A start calls Open, BindIdentity, OpenLedger, RepairVote, OpenStanding and VerifyAndTidy, in this order.
package disk

import (
	"errors"
	"log/slog"

	"lock_gulmd/server/internal/replica/memstore"
)

// The log stores.
const (
	LogStoreWAL  = "wal"
	LogStoreBolt = "bolt"
)

// Why a disk is refused. Package replica describes them.
var (
	ErrLocked  = errors.New("data directory is in use")
	ErrDamaged = errors.New("data directory damaged")
	ErrRemoved = errors.New("this server was removed from the cluster")
)

// Config has those settings of replica.Config that concern the disk, under the same names.
type Config struct {
	Cluster, Server             string
	Dir, MembershipDir, MarkDir string
	BootID                      string
	LogStore                    string
	MinFree                     uint64
	Log                         *slog.Logger
	// Memory replaces the three directories unless it is nil.
	Memory *memstore.Stores
	// Remedy says what to do after a damaged data directory has been moved away.
	Remedy string
	// SegmentSize is that of the log's files, in bytes.
	SegmentSize int64

	// These let a test take a guard away.
	NoDoubt, NoHello, NoVerify bool
}

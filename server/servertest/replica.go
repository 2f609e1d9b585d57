package servertest

import "lock_gulmd/server/internal/replica"

// Types of package replica.
type (
	ReplicaConfig     = replica.Config
	ReplicaMemory     = replica.Memory
	ReplicaPeerStatus = replica.PeerStatus
)

// Constants of package replica.
const (
	ReplicaDefaultExpiry            = replica.DefaultExpiry
	ReplicaDefaultLeaderLease       = replica.DefaultLeaderLease
	ReplicaDefaultMaxAppendEntries  = replica.DefaultMaxAppendEntries
	ReplicaDefaultMaxLog            = replica.DefaultMaxLog
	ReplicaDefaultSnapshotBytes     = replica.DefaultSnapshotBytes
	ReplicaDefaultSnapshotThreshold = replica.DefaultSnapshotThreshold
	ReplicaDefaultStoreStallLimit   = replica.DefaultStoreStallLimit
	ReplicaDefaultTrailingLogs      = replica.DefaultTrailingLogs
	ReplicaLogStoreBolt             = replica.LogStoreBolt
	ReplicaLogStoreWAL              = replica.LogStoreWAL
	ReplicaPartLog                  = replica.PartLog
	ReplicaPartVote                 = replica.PartVote
	ReplicaPartSnapshots            = replica.PartSnapshots
)

// Functions and errors of package replica.
var (
	ReplicaErrRemoved = replica.ErrRemoved
	ReplicaNewMemory  = replica.NewMemory
)

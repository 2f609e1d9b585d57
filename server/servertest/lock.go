package servertest

import "lock_gulmd/server/internal/state/lock"

// Types of package lock.
type (
	LockConvertRequest = lock.ConvertRequest
	LockCounts         = lock.Counts
	LockEvent          = lock.Event
	LockFlags          = lock.Flags
	LockID             = lock.ID
	LockJoinRequest    = lock.JoinRequest
	LockLimits         = lock.Limits
	LockLockRequest    = lock.LockRequest
	LockLockState      = lock.LockState
	LockMode           = lock.Mode
	LockQueuedRequests = lock.QueuedRequests
	LockReply          = lock.Reply
	LockResourceState  = lock.ResourceState
	LockSession        = lock.Session
	LockTable          = lock.Table
	LockUnlockRequest  = lock.UnlockRequest
)

// Constants of package lock.
const (
	LockAltCW        = lock.AltCW
	LockAltPR        = lock.AltPR
	LockCancelled    = lock.Cancelled
	LockConvDeadlk   = lock.ConvDeadlk
	LockEventGranted = lock.EventGranted
	LockGranted      = lock.Granted
	LockIvValBlk     = lock.IvValBlk
	LockNL           = lock.NL
	LockNoQueue      = lock.NoQueue
	LockQueCvt       = lock.QueCvt
	LockQueueGranted = lock.QueueGranted
	LockQueued       = lock.Queued
	LockUnlocked     = lock.Unlocked
	LockValBlk       = lock.ValBlk
)

// Functions and errors of package lock.
var (
	LockNew = lock.New
)

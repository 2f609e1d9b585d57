package servertest

import "lock_gulmd/server/internal/state"

// Types of package state.
type (
	StateBatch             = state.Batch
	StateBeginTerm         = state.BeginTerm
	StateCommand           = state.Command
	StateConfiguration     = state.Configuration
	StateDeny              = state.Deny
	StateDisks             = state.Disks
	StateDoubt             = state.Doubt
	StateEvent             = state.Event
	StateEventKind         = state.EventKind
	StateExpire            = state.Expire
	StateFenceAcknowledged = state.FenceAcknowledged
	StateGroup             = state.Group
	StateLimits            = state.Limits
	StateLogin             = state.Login
	StateLogout            = state.Logout
	StateOp                = state.Op
	StateRaiseLevel        = state.RaiseLevel
	StateRecovery          = state.Recovery
	StateReply             = state.Reply
	StateRequest           = state.Request
	StateResult            = state.Result
	State                  = state.State
)

// Constants of package state.
const (
	StateDiskReplaced     = state.DiskReplaced
	StateDoubtClosed      = state.DoubtClosed
	StateDoubtOpened      = state.DoubtOpened
	StateFencingPaused    = state.FencingPaused
	StateFencingResumed   = state.FencingResumed
	StateJoinKeepValues   = state.JoinKeepValues
	StateMasterElected    = state.MasterElected
	StateMaxEvents        = state.MaxEvents
	StateNodeExpired      = state.NodeExpired
	StateNodeFencedByHand = state.NodeFencedByHand
	StateOpCancel         = state.OpCancel
	StateOpConvert        = state.OpConvert
	StateOpJoin           = state.OpJoin
	StateOpLock           = state.OpLock
	StateOpUnlock         = state.OpUnlock
)

// Functions and errors of package state.
var (
	StateNew = state.New
)

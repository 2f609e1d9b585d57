package servertest

import "lock_gulmd/server/internal/state/member"

// Types of package member.
type (
	MemberGuard        = member.Guard
	MemberLoginID      = member.LoginID
	MemberLoginRequest = member.LoginRequest
	MemberNode         = member.Node
	MemberNodeID       = member.NodeID
	MemberSession      = member.Session
	MemberState        = member.State
)

// Constants of package member.
const (
	MemberExpired         = member.Expired
	MemberFenceNone       = member.FenceNone
	MemberFenceSucceeded  = member.FenceSucceeded
	MemberLoggedIn        = member.LoggedIn
	MemberLoggedOut       = member.LoggedOut
	MemberMaxAttempts     = member.MaxAttempts
	MemberMaxManual       = member.MaxManual
	MemberMaxPast         = member.MaxPast
	MemberMaxPastAttempts = member.MaxPastAttempts
	MemberMaxUser         = member.MaxUser
)

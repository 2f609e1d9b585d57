package servertest

import "lock_gulmd/server/internal/state/reason"

// Types of package reason.
type (
	Reason = reason.Reason
)

// Constants of package reason.
const (
	ReasonDeadlock    = reason.Deadlock
	ReasonInvalid     = reason.Invalid
	ReasonNone        = reason.None
	ReasonOutOfOrder  = reason.OutOfOrder
	ReasonTimedOut    = reason.TimedOut
	ReasonTryFailed   = reason.TryFailed
	ReasonUnconfirmed = reason.Unconfirmed
)

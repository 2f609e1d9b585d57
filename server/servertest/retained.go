package servertest

import "lock_gulmd/server/internal/state/retained"

// Types of package retained.
type (
	RetainedTable = retained.Table
)

// Constants of package retained.
const (
	RetainedHold = retained.Hold
)

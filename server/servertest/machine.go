package servertest

import "lock_gulmd/server/internal/machine"

// Types of package machine.
type (
	MachineApplied = machine.Applied
)

// Functions and errors of package machine.
var (
	MachineSave = machine.Save
)

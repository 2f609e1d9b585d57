package servertest

import "lock_gulmd/server/internal/master"

// Functions and errors of package master.
var (
	MasterRefused = master.Refused
)

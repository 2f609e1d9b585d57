// Package logloss accounts for every machine after the servers may have lost committed entries, which the code calls a
// doubt (state.OpenDoubt).
//
// Its rule: each machine reports the newest log position that it has seen. If this log contains it, the machine is
// cleared. Otherwise nothing is granted until the machine is fenced, acknowledged or rebooted. Nothing is repaired.
// A leases-only cluster waits out its lease instead of a fence.
package logloss

package replica

import (
	"errors"

	"lock_gulmd/server/internal/replica/disk"
	"lock_gulmd/server/internal/replica/guard"
	"lock_gulmd/server/internal/replica/succession"
)

// Errors of Replica's methods; compare with errors.Is.
var (
	// ErrNotLeader: this server does not lead; the command was not and will not be applied.
	ErrNotLeader = succession.ErrNotLeader
	// ErrUnknownOutcome: leadership or the disk was lost while the command was
	// under way. It may have been applied or may yet be.
	ErrUnknownOutcome = errors.New("outcome unknown: the command may or may not be applied")
	// ErrBusy: too many commands are under way; this one was not taken. Try again shortly.
	ErrBusy = errors.New("too many commands under way")
	// ErrTooLarge: the command exceeds MaxCommand and was not taken.
	ErrTooLarge = errors.New("command too large")
	// ErrStopped: the replica is closed or has failed; the command was not taken.
	ErrStopped = guard.ErrStopped
	// ErrPoisoned: the disk failed or stalled once; nothing is asked of it again
	// until the process has been restarted.
	ErrPoisoned = guard.ErrPoisoned
	// ErrTransferRefused: leadership was not handed over and nothing was tried.
	ErrTransferRefused = succession.ErrTransferRefused
	// ErrRecovered: this server has begun a new cluster, and takes part in it when it is
	// opened again.
	ErrRecovered = errors.New("a new cluster has begun, this server must be started again")
	// ErrLocked: another process uses the data folder.
	ErrLocked = disk.ErrLocked
	// ErrDamaged: what the data folder holds cannot be trusted.
	ErrDamaged = disk.ErrDamaged
	// ErrRemoved: this server was taken out of the cluster, and its disk is refused for good.
	ErrRemoved = disk.ErrRemoved
)

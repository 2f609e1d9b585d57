package session

import (
	"context"

	"lock_gulmd/client/internal/locks"
	"lock_gulmd/client/machine"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// KernelSpace is a Lockspace as the kernel's driver uses it: with views, locks that outlast the process, delegated inodes, and byte
// ranges that need no goroutine.
type KernelSpace struct {
	*Lockspace
	*machine.Views
}

// Kernel returns the lockspace for the kernel's driver.
func (ls *Lockspace) Kernel() *KernelSpace { return &KernelSpace{ls, ls.views} }

// Flags of package locks for the kernel's driver.
const (
	Unused         = Flag(locks.Cached)
	DelegateInodes = Flag(locks.DelegateInodes)
	AwaitReports   = Flag(locks.AwaitReports)
)

// InodeLock is that of package locks.
type InodeLock = locks.InodeLock

// InUse says that a lock with Unused is needed now.
func (l *Lock) InUse() { l.use.InUse() }

// InodeTerms returns the conditions of the newest grant with DelegateInodes, for reading only. They are nil before the first one.
func (l *Lock) InodeTerms() *locks.InodeTerms { return l.use.InodeTerms() }

// These methods are documented in packages locks and rangelock.

func (ls *KernelSpace) Recall(number uint64, name string, held, wanted Mode, flags Flag) *Lock {
	return lockOf(ls.locks.Recall(number, name, locks.Mode(held), locks.Mode(wanted), locks.Flag(flags)))
}

func (ls *KernelSpace) Recalled() { ls.locks.Recalled() }

func (ls *KernelSpace) Release(number uint64) <-chan struct{} { return ls.locks.Release(number) }

func (ls *KernelSpace) WriteBack(number uint64, mode Mode, flags Flag, value []byte, term uint64) {
	ls.locks.WriteBack(number, locks.Mode(mode), locks.Flag(flags), value, term)
}

func (ls *KernelSpace) Term() uint64 { return ls.node.core.Term() }

func (ls *KernelSpace) Report(x locks.InodeLock, done func(error)) *Lock {
	return lockOf(ls.locks.Report(x, done))
}

func (ls *KernelSpace) ReleaseEarlier(ctx context.Context) error {
	return ls.ranges.ReleaseEarlier(ctx)
}

func (ls *KernelSpace) RangeLockLocal(name string, r Range) bool {
	return ls.ranges.LockLocal(name, r.inner())
}

func (ls *KernelSpace) RangeUnlockLocal(name string, r Range) bool {
	return ls.ranges.UnlockLocal(name, r.inner())
}

func (ls *KernelSpace) ServedRanges(wanted func(name string) bool) []*gulmv1.RangeFile {
	return ls.ranges.ServedRanges(wanted)
}

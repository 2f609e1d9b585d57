package client

import (
	"context"

	"lock_gulmd/client/internal/locks"
	"lock_gulmd/client/machine"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// Internal gives the node daemon, the kernel's driver and the tests of this module the parts of a node. It is not for applications, and its
// result may change with any release.
func Internal() internal { return internal{} }

type internal struct{}

// Daemon returns the settings in a Config that only the node daemon has, for reading and writing. They need a direct login.
func (internal) Daemon(c *Config) *machine.Config { return &c.daemon }

// Machine returns the part of a direct login that stands for the machine, nil behind a node daemon.
func (internal) Machine(n *Node) *machine.Login {
	l, _ := n.login.(*machine.Login)
	return l
}

// Lock returns the lock behind a handle.
func (internal) Lock(l *Lock) *locks.Lock { return &l.use }

// Number is the option for locks.Terms.Number.
func (internal) Number(number uint64) Option {
	return option(func(t *locks.Terms) { t.Number = number })
}

// Kernel returns a lockspace as the kernel's driver uses it.
func (internal) Kernel(ls *Lockspace) *kernelSpace { return &kernelSpace{ls, ls.views} }

// kernelSpace adds views, locks that outlast the process, delegated inodes, and byte ranges that need no goroutine. Its methods are
// documented in packages machine, locks and rangelock.
type kernelSpace struct {
	*Lockspace
	*machine.Views
}

func (ls *kernelSpace) Recall(number uint64, name string, held, wanted Mode, flags Flag) *Lock {
	return lockOf(ls.locks.Recall(number, name, locks.Mode(held), locks.Mode(wanted), locks.Flag(flags)))
}

func (ls *kernelSpace) Recalled() { ls.locks.Recalled() }

func (ls *kernelSpace) Release(number uint64) <-chan struct{} { return ls.locks.Release(number) }

func (ls *kernelSpace) WriteBack(number uint64, mode Mode, flags Flag, value []byte, term uint64) {
	ls.locks.WriteBack(number, locks.Mode(mode), locks.Flag(flags), value, term)
}

func (ls *kernelSpace) Term() uint64 { return ls.node.core.Term() }

func (ls *kernelSpace) Report(x locks.InodeLock, done func(error)) *Lock {
	return lockOf(ls.locks.Report(x, done))
}

func (ls *kernelSpace) ReleaseEarlier(ctx context.Context) error {
	return ls.ranges.ReleaseEarlier(ctx)
}

func (ls *kernelSpace) RangeLockLocal(name string, r Range) bool {
	return ls.ranges.LockLocal(name, r.inner())
}

func (ls *kernelSpace) RangeUnlockLocal(name string, r Range) bool {
	return ls.ranges.UnlockLocal(name, r.inner())
}

func (ls *kernelSpace) ServedRanges(wanted func(name string) bool) []*gulmv1.RangeFile {
	return ls.ranges.ServedRanges(wanted)
}

package proc

import (
	"context"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/client/machine"
	"lock_gulmd/proto/host"
)

// Kernel is the clock and the processes of a machine. The simulator has its own.
type Kernel interface {
	// Uptime returns the time since the boot, which means the same to the daemon's next process.
	Uptime() time.Duration
	// Silence is daemon.Silence by that clock.
	Silence(runDir string) (session uint64, silence time.Duration, known bool)
	// IsAlive reports whether a process has not ended. A stopped one is alive, and so is one that cannot be examined.
	IsAlive(p jobtree.Process) bool
	// AwaitEnd returns when a process has ended, or with an error when ctx ends or a call fails.
	AwaitEnd(ctx context.Context, p Process) (Exit, error)
	// Signal sends a signal, unless the process has ended. It does not wait for the effect. After an error none was sent.
	Signal(p jobtree.Process, signal unix.Signal) error
	// Survey is Tree.Survey.
	Survey(tree *jobtree.Tree) jobtree.Survey
	// FindHolders is jobtree.FindHolders. It may take any time.
	FindHolders(descriptors []jobtree.Descriptor)
}

// Linux is the Kernel of this machine.
type Linux struct {
	// Proof is for a daemon, which has one run directory. Without it a failed read of the silence leaves that unknown.
	Proof interface {
		Silence(runDir string) (session uint64, silence time.Duration, known bool)
	}
}

// Uptime implements Kernel.
func (Linux) Uptime() time.Duration { return host.SinceBoot() }

// Silence implements Kernel.
func (l Linux) Silence(runDir string) (uint64, time.Duration, bool) {
	if l.Proof == nil {
		return machine.Silence(runDir)
	}
	return l.Proof.Silence(runDir)
}

// IsAlive implements Kernel.
func (Linux) IsAlive(p jobtree.Process) bool { return p.Alive() }

// AwaitEnd implements Kernel.
func (Linux) AwaitEnd(ctx context.Context, p Process) (Exit, error) { return p.AwaitExit(ctx) }

// Signal implements Kernel.
func (Linux) Signal(p jobtree.Process, signal unix.Signal) error { return p.Signal(signal) }

// Survey implements Kernel.
func (Linux) Survey(tree *jobtree.Tree) jobtree.Survey { return tree.Survey() }

// FindHolders implements Kernel.
func (Linux) FindHolders(descriptors []jobtree.Descriptor) { jobtree.FindHolders(descriptors) }

package client

import (
	"context"
	"os/exec"
	"time"

	"lock_gulmd/client/internal/session"
)

// Command is exec.CommandContext for a job of RunLocked. The command and all its descendants are killed when ctx ends, and so when
// the lock is in doubt. They keep the lock until they have exited, even if RunLocked returns or this process is killed;
// deploy/docs/nodes.md has the details. The environment variable TokenVariable has the lock's token.
// Until then, Unlock of the job's lock and Logout of its session fail with ErrBusy.
//
// A command has that protection, or does not start. Start fails with ErrInvalid unless ctx comes from that of the function of RunLocked or
// Lead, and the login is through the node daemon. For a lock of your own Dial, use exec.Command with Node.Inherit. Start fails with
// ErrUnavailable if the node daemon is away for five seconds. Whatever ctx says, it also fails while the lock is in doubt, and after it
// has been released or the servers have ended the session.
//
// If the caller replaces Cancel, the descendants are killed when the command has exited, and WaitDelay has passed or the job of
// RunLocked has returned.
func Command(ctx context.Context, name string, args ...string) *exec.Cmd {
	return session.Command(ctx, name, args...)
}

// Exec replaces this program by a command, within a job of RunLocked. The command and all its descendants keep
// the lock until they have exited, and are killed if the session ends before. It finds the token as with Command. Exec returns
// only if that fails, which it does in the same cases as Command.
//
// Exec first calls Cache.OnGiveBack for all locks of the session, also those that stay held, and waits for earlier calls as Logout does.
// It fails with ErrUnavailable rather than lose a write: if OnGiveBack has not returned, or a value block is not confirmed.
func Exec(ctx context.Context, name string, args ...string) error {
	return session.Exec(ctx, name, args...)
}

// WithCommandOnly lets only the process that Command or Exec starts keep the lock, like flock -o. Its descendants neither keep
// the lock nor are killed with it.
func WithCommandOnly() RunOption { return RunOption(session.WithCommandOnly()) }

// WithMaxTime limits how long the commands of a job may run, counted from the start of the first; see Command and Exec. The node
// daemon then sends SIGTERM to all processes that keep the lock, and SIGKILL ten seconds later, even if this process has exited or no
// lock server is reachable. It does not limit the function of RunLocked itself. 0 means no limit, and less is ErrInvalid.
func WithMaxTime(d time.Duration) RunOption { return RunOption(session.WithMaxTime(d)) }

// WithMinHold keeps the lock until at least d after the job has started, however the job ends. Together with WithWait(0),
// a short job that several hosts start at about the same time runs once. A job that calls Unlock gives up the hold; with a
// node daemon it outlasts Logout.
//
// With a node daemon the cluster keeps the lock, so RunLocked returns when the job does and the process may exit. Without a node daemon
// RunLocked itself waits for the rest of d, or until its context ends.
func WithMinHold(d time.Duration) RunOption { return RunOption(session.WithMinHold(d)) }

// DefaultLockspace is where RunLocked and Lead take their locks.
const DefaultLockspace = "jobs"

// TokenVariable is the environment variable in which a command under a lock finds Lock.Token.
const TokenVariable = "GULM_TOKEN"

// RunOption changes how RunLocked and Lead take their lock.
type RunOption session.RunOption

func (o RunOption) engine() session.RunOption { return session.RunOption(o) }

// WithConfig logs in with this Config instead of Config{}.
func WithConfig(cfg Config) RunOption { return RunOption(session.WithConfig(cfg.engine())) }

// WithLockspace takes the lock in another lockspace than DefaultLockspace.
func WithLockspace(name string, opts JoinOptions) RunOption {
	return RunOption(session.WithLockspace(name, opts.engine()))
}

// WithMode takes the lock in another mode than EX: PR lets other readers in. Lead returns ErrInvalid for that.
func WithMode(mode Mode) RunOption { return RunOption(session.WithMode(session.Mode(mode))) }

// WithWait limits how long to wait for the lock, the login included: the error wraps ErrTimedOut then. With
// 0 it wraps ErrTryFailed if the lock is not free. Either also wraps ErrHolderFailed if a failed node has the lock.
//
// If the node daemon or the lock servers do not answer, so that it is unknown whether others hold the lock, the error wraps
// ErrUnavailable; test for that first, since it also wraps ErrTimedOut unless d is 0. They always have five seconds to answer, so
// the call can take some seconds longer than d, and more on a slow network.
func WithWait(d time.Duration) RunOption { return RunOption(session.WithWait(d)) }

// WithOnWait calls f before RunLocked begins to wait for a lock that is not free. why is one line for display, which names
// the lock and its holders.
func WithOnWait(f func(why string)) RunOption { return RunOption(session.WithOnWait(f)) }

// RunLocked takes the lock of this name, calls job, and unlocks. In the whole cluster one job of a name
// runs at a time. Without options it needs nothing but the node daemon on this machine.
//
// The context of job ends when ctx ends, and when the lock is in doubt: job returns soon then. What it
// writes until then is safe, since the lock goes to others only when this machine has been fenced. LockFrom
// returns the lock. Commands that job starts with Command keep the lock should this program be killed.
//
// A leases-only cluster fences no machine. There the default policy, PolicyFence, stands for PolicyLease with the cluster's lease.
// Under any lease, the node daemon ends this whole program with its descendants if job has not returned when the lease is about to
// expire. A job that returns within a second after the end of its context is never signalled. Nothing can end a program that logs in
// without the node daemon, so that must check the fencing token.
//
// RunLocked calls job at most once; only what comes before is tried again. It returns nil if job did, and
// the lock was held until then. Other errors are those of job, Dial, Join and Lock. ErrNotConfirmed: job has run, but its write of a
// value block may be lost. ErrDeadlock: job, or one of its
// processes, wants a lock that it or an enclosing job runs under.
//
// job does not start while the lock is in doubt. If job panics or calls runtime.Goexit, that continues and Config.OnEnd applies:
// with ReleaseLocks the lock is released, and otherwise the session ends as by Node.Close, so that the lock stays until the process
// exits. With KeepLocks, a failure before job has started leaves an inherited lock with the node.
func RunLocked(ctx context.Context, name string, job func(ctx context.Context) error, options ...RunOption) error {
	return session.RunLocked(ctx, name, job, each(options, RunOption.engine)...)
}

// LockFrom returns the lock under which RunLocked runs a job, whose context or one made from it is given.
// It returns nil for other contexts.
func LockFrom(ctx context.Context) *Lock { return (*Lock)(session.LockFrom(ctx)) }

// SlotVariable is the environment variable in which a command under a lock finds SlotFrom, unless that is 0.
const SlotVariable = "GULM_SLOT"

// WithSlots lets RunLocked run up to n jobs of one name at a time, 1 to 100. Each holds one of the slots 1 to n, which is a lock
// like any other. Waiting jobs start in the order in which they asked. A token orders only the holders of one slot, so keep the
// newest token for each slot; see SlotFrom.
//
// A job without this option uses slot 1. If callers disagree on n, the largest n bounds the number of jobs.
//
// With more than one slot, RunLocked returns ErrInvalid for a name of more than 190 bytes, another mode than EX, or KeepLocks. A job
// that asks for a second slot of its own name gets ErrDeadlock.
func WithSlots(n int) RunOption { return RunOption(session.WithSlots(n)) }

// SlotFrom returns the slot of the job whose context is given, or else that of an enclosing job. It returns 0 without WithSlots.
func SlotFrom(ctx context.Context) int { return session.SlotFrom(ctx) }

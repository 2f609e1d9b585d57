package client

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/internal/job"
	"lock_gulmd/client/jobtree"
	"lock_gulmd/proto/gulmerr"
)

// Command is exec.CommandContext for a job of RunLocked. The command and all its descendants are killed when ctx ends, and so when
// the lock is lost. They keep the lock until they have exited, even if RunLocked returns or this process is killed;
// deploy/docs/nodes.md has the details. The environment variable TokenVariable has the lock's token.
// Until then, Unlock of the job's lock and Logout of its session fail with ErrBusy.
//
// A command has that protection, or does not start. Start fails with ErrInvalid unless ctx comes from that of the function of RunLocked or
// Lead, and the login is through the node daemon. For a lock of your own Dial, use exec.Command with Node.Inherit. Start fails with
// ErrUnavailable if the node daemon is away for five seconds. Whatever ctx says, it also fails while the lock is lost, and after it
// has been released or the servers have ended the session.
//
// If the caller replaces Cancel, the descendants are killed when the command has exited, and WaitDelay has passed or the job of
// RunLocked has returned.
func Command(ctx context.Context, name string, args ...string) *exec.Cmd {
	j := job.From(ctx)
	if j == nil {
		cmd := exec.CommandContext(ctx, name, args...)
		cmd.Err = errNoJob("Command")
		return cmd
	}
	cmd := j.Command(ctx, name, args...)
	cmd.Env = jobEnviron(ctx, cmd.Environ())
	return cmd
}

// errNoJob rejects a context whose lock, if it has one, would not cover a process.
func errNoJob(call string) error {
	return fmt.Errorf("client: %s needs the context that RunLocked or Lead passes to its function, not that of a Lock: "+
		"use that context, or exec.Command with Node.Inherit: %w", call, ErrInvalid)
}

// Exec replaces this program by a command, within a job of RunLocked. The command and all its descendants keep
// the lock until they have exited, and are killed if the session ends before. It finds the token as with Command. Exec returns
// only if that fails, which it does in the same cases as Command.
//
// Exec first calls Cache.OnGiveBack for all locks of the session, also those that stay held, and waits for earlier calls as Logout does.
// It fails with ErrUnavailable rather than lose a write: if OnGiveBack has not returned, or a value block is not confirmed.
func Exec(ctx context.Context, name string, args ...string) error {
	j, l := job.From(ctx), LockFrom(ctx)
	if j == nil {
		return errNoJob("Exec")
	}
	path, err := exec.LookPath(name)
	if err != nil {
		return err
	}
	l.Lockspace().node.drainForExec(ctx)
	undo, err := j.Become(ctx)
	if err != nil {
		return err
	}
	defer undo()
	l.Lockspace().node.cfg.flushLog()
	if err := l.Valid(); err != nil { // the node daemon may have taken long
		return err
	}
	if err := l.Lockspace().node.checkWritten(); err != nil {
		return err
	}
	env := jobEnviron(ctx, os.Environ())
	return &fs.PathError{Op: "execute", Path: path, Err: jobtree.ExecFile(path, append([]string{name}, args...), env)}
}

// Inherit prepares a command that is not started yet: if this program ends or logs out, its locks
// stay held until the process of the command has ended, and all processes that it leaves behind. Unlock
// releases a lock at once, and so does Logout without the node daemon: wait for the command first.
//
// The process has one more open file, after those in cmd.ExtraFiles. A process that closes files
// which it does not know does not keep the locks.
func (n *Node) Inherit(cmd *exec.Cmd) {
	n.jobs.Inherit(cmd)
}

// KeepOverExec prepares for syscall.Exec: the program that replaces this one keeps the locks, and so do
// its children, until all have ended. Processes that this program starts from now on keep them, too.
//
// Without the node daemon the error wraps ErrInvalid: the new program would send no heartbeats, and the
// machine would be fenced.
func (n *Node) KeepOverExec() error {
	return n.jobs.Family.KeepOverExec()
}

// drainForExec lets earlier calls take effect: the session outlives this program, but its stream does not.
func (n *Node) drainForExec(ctx context.Context) {
	n.shedCaches()
	n.locks.GiveCacheBack()
	n.drain(ctx, core.LogoutMinimum, func() {})
	n.core.Mu.Lock()
	missing := n.unconfirmed()
	n.core.Mu.Unlock()
	if missing.names != "" && !missing.writes { // see checkWritten
		n.core.Log.Warn("executing the command although earlier calls are not confirmed", "reason", missing.names)
	}
}

// checkWritten fails if an exec would lose a value block, or what OnGiveBack has yet to write.
func (n *Node) checkWritten() error {
	n.core.Mu.Lock()
	defer n.core.Mu.Unlock()
	if !n.locks.AwaitsGiveBack() && !n.unconfirmed().writes {
		return nil
	}
	return gulmerr.New(ErrUnavailable, "command not executed, since a write could be lost; not confirmed: %s", n.unconfirmed().names)
}

// jobLock is a lock as a job.Lock.
type jobLock struct{ *Lock }

func (l jobLock) Held() bool { return l.use.Held() }

func (l jobLock) IsUnlock(cause error) bool { return errors.Is(cause, ErrUnlocked) && !l.Held() }

func (l jobLock) Wrap(operation string, err error) error { return l.use.Wrap(operation, err) }

// run calls job, and ends the session.
func (a *admission) run(ctx context.Context, r *run, work func(context.Context) error) (err error) {
	l, held, returned := a.lock, a.held, false
	within, commands := job.Begin(ctx, l.Lockspace().node.jobs, jobLock{l}, job.Terms{
		Lockspace: l.Lockspace().name, Lock: l.Name(), Token: l.Token(), Only: r.commandOnly, Lease: a.lease, MaxTime: r.MaxTime,
	})
	running, cancel := context.WithCancelCause(withLock(r.withSlot(within, l), l))
	stop := context.AfterFunc(held, func() { cancel(context.Cause(held)) })
	defer func() { // also after a panic
		stop()
		if held.Err() != nil { // job may have noticed that before its context did
			cancel(context.Cause(held))
		}
		commands.End(ctx, func() { cancel(nil) })
		noteEnd(l, returned, err)
		if !returned && l.Lockspace().node.leaveToOnEnd(ctx) {
			return
		}
		if logoutErr := l.Lockspace().node.logoutOfRun(ctx); err == nil {
			err = logoutErr
		}
	}()

	if a.lease != 0 && l.Lockspace().node.jobs.Local { // the node daemon must be able to end this process while the function works
		end, err := commands.AddFunction(ctx)
		if err != nil {
			returned = true
			_ = l.Unlock() // the function has not begun, so a minimum hold must not keep other hosts from it
			return l.use.Wrap("run under lock", err)
		}
		defer end()
		function := work
		work = func(ctx context.Context) error {
			defer end() // at once: what follows may wait for the lock servers
			return function(ctx)
		}
	}
	err = r.held(ctx, l, work)(running)
	returned = true
	switch lost := l.Valid(); {
	case lost == nil || errors.Is(lost, ErrNotHeld): // job may have unlocked it
		return err
	case err == nil:
		return l.use.Wrap("run under lock", lost)
	default:
		return l.use.Wrap("run under lock", fmt.Errorf("%w; the job ended with: %w", lost, err))
	}
}

// logoutOfRun logs out. With a node daemon the session ends also if no answer comes now. Unconfirmed calls are an error only if a write
// may be lost, since the caller may repeat a job that has failed.
func (n *Node) logoutOfRun(ctx context.Context) error {
	minimum, why := core.LogoutMinimum, core.Finished
	if n.jobs.Local {
		minimum, why = job.LogoutGrace, core.Brief
	}
	if !n.returnInherited(ctx, minimum, 0) {
		return n.logOutLater(ctx)
	}
	lost, err := n.logout(ctx, minimum, why)
	if err != nil && n.jobs.Local {
		n.core.Log.Warn("node daemon has not confirmed the logout yet", "err", err)
		n.cfg.flushLog()
		err = nil
	}
	if !lost.writes {
		return err
	}
	return lost.addTo(err)
}

// logOutLater logs out when the servers have confirmed that all requests which were given up are withdrawn. The caller of RunLocked
// cannot do that, and may go on for long. The goroutine ends with the session; if the process exits first, KeepLocks applies.
func (n *Node) logOutLater(ctx context.Context) error {
	ctx = context.WithoutCancel(ctx)
	n.core.Mu.Lock()
	missing := n.unconfirmed()
	n.core.Mu.Unlock()
	go func() { _ = n.logoutOfRun(ctx) }() // Config.Log gets its failures
	if !missing.writes {
		return nil
	}
	return missing.addTo(nil)
}

// briefIfLocal limits a logout that would be completed anyway.
func (n *Node) briefIfLocal(ctx context.Context) (context.Context, context.CancelFunc) {
	if n.jobs.Local {
		return context.WithTimeout(ctx, core.LogoutMinimum)
	}
	return context.WithCancel(ctx)
}

// WithCommandOnly lets only the process that Command or Exec starts keep the lock, like flock -o. Its descendants neither keep
// the lock nor are killed with it.
func WithCommandOnly() RunOption { return func(r *run) { r.commandOnly = true } }

// jobEnviron returns env with the token and the slot of the job of ctx.
func jobEnviron(ctx context.Context, env []string) []string {
	if slot := SlotFrom(ctx); slot != 0 {
		env = withVariable(env, SlotVariable, strconv.Itoa(slot))
	}
	return withVariable(env, TokenVariable, strconv.FormatUint(LockFrom(ctx).Token(), 10))
}

// withVariable returns env with this value and no other: of two values, some programs read the first and some the last.
func withVariable(env []string, name, value string) []string {
	env = slices.DeleteFunc(env, func(v string) bool { return strings.HasPrefix(v, name+"=") })
	return append(env, name+"="+value)
}

// WithMaxTime limits how long the commands of a job may run, counted from the start of the first; see Command and Exec. The node
// daemon then sends SIGTERM to all processes that keep the lock, and SIGKILL ten seconds later, even if this process has exited or no
// lock server is reachable. It does not limit the function of RunLocked itself. 0 means no limit, and less is ErrInvalid.
func WithMaxTime(d time.Duration) RunOption { return func(r *run) { r.MaxTime = d } }

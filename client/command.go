package client

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"sync"
)

// Command is exec.CommandContext for a job of RunLocked. The command and its descendants, except daemons, are killed when
// ctx ends, and so when the lock is in doubt. They keep the lock until they have exited, even if RunLocked returns or this
// process is killed; deploy/docs/jobs.md has the details. The environment variable TokenVariable has the lock's token.
// Unlock and Logout end ctx too, but do not kill what a finished command has left.
//
// If the caller replaces Cancel, the descendants are killed when the command has exited, and WaitDelay has passed or the job of
// RunLocked has returned. Start fails with ErrUnavailable if the node daemon is away for five seconds.
func Command(ctx context.Context, name string, args ...string) *exec.Cmd {
	j := jobsFrom(ctx)
	if j == nil {
		return exec.CommandContext(ctx, name, args...)
	}
	c := &command{Context: ctx, jobs: j, reaped: make(chan struct{})}
	c.isLeft = sync.OnceValue(func() bool { return j.isRelease(context.Cause(ctx)) && !c.root.Alive() })
	c.cmd = exec.CommandContext(c, name, args...)
	c.cmd.Cancel = c.cancel
	c.cmd.Env = withToken(c.cmd.Environ(), j.lock.Token())
	if !j.only {
		j.lock.space.node.Inherit(c.cmd)
	}
	return c.cmd
}

// Exec replaces this program by a command, within a job of RunLocked. The command and its descendants, except daemons, keep
// the lock until they have exited, and are killed if the session ends before. It finds the token as with Command. Exec returns
// only if that fails.
func Exec(ctx context.Context, name string, args ...string) error {
	path, err := exec.LookPath(name)
	if err != nil {
		return err
	}
	env := os.Environ()
	if j := jobsFrom(ctx); j != nil {
		j.lock.space.node.drainForExec(ctx)
		var undo func()
		if env, undo, err = j.become(ctx, withToken(env, j.lock.Token())); err != nil {
			return err
		}
		defer undo()
		j.lock.space.node.cfg.flushLog()
		if err := j.lock.Valid(); err != nil { // the node daemon may have taken long
			return err
		}
	}
	return &fs.PathError{Op: "execute", Path: path, Err: execFile(path, append([]string{name}, args...), env)}
}

// drainForExec lets earlier calls take effect: the session outlives this program, but its stream does not.
func (n *Node) drainForExec(ctx context.Context) {
	n.shedCaches()
	n.drain(ctx, func() {})
	n.mu.Lock()
	names := n.unconfirmed().names
	n.mu.Unlock()
	if names != "" {
		n.log.Warn("executing the command although earlier calls are not confirmed", "reason", names)
	}
}

// run calls job while the lock is held, and logs out.
func (l *Lock) run(ctx context.Context, r *run, job func(context.Context) error) (err error) {
	commands := &jobs{
		lock: l, only: r.commandOnly, outer: jobsFrom(ctx), lease: r.leaseOf(ctx, l.space), ending: make(chan struct{}), started: map[*command]bool{},
	}
	running, cancel := context.WithCancelCause(context.WithValue(context.WithValue(ctx, lockKey{}, l), jobsKey{}, commands))
	held := l.Context()
	stop := context.AfterFunc(held, func() { cancel(context.Cause(held)) })
	defer func() { // also after a panic
		stop()
		if held.Err() != nil { // job may have noticed that before its context did
			cancel(context.Cause(held))
		}
		commands.end(ctx, func() { cancel(nil) })
		if logoutErr := l.space.node.logoutOfRun(ctx); err == nil {
			err = logoutErr
		}
	}()

	err = job(running)
	switch doubt := l.Valid(); {
	case doubt == nil || errors.Is(doubt, ErrNotHeld): // job may have unlocked it
		return err
	case err == nil:
		return l.wrap("run under lock", doubt)
	default:
		return l.wrap("run under lock", fmt.Errorf("%w; the job ended with: %w", doubt, err))
	}
}

// logoutOfRun logs out. The node daemon ends the session also if the servers do not answer now. Unconfirmed calls are an error only if a write
// may be lost, since the caller may repeat a job that has failed.
func (n *Node) logoutOfRun(ctx context.Context) error {
	lost, err := n.logout(ctx, func(ctx context.Context) error {
		ctx, cancel := n.briefIfLocal(ctx)
		defer cancel()
		return n.sendLogout(ctx)
	})
	if err != nil && n.cfg.local {
		n.log.Warn("node daemon has not confirmed the logout yet", "err", err)
		n.cfg.flushLog()
		err = nil
	}
	if !lost.writes {
		return err
	}
	return lost.addTo(err)
}

// briefIfLocal limits a logout that the node daemon would complete anyway.
func (n *Node) briefIfLocal(ctx context.Context) (context.Context, context.CancelFunc) {
	if n.cfg.local {
		return context.WithTimeout(ctx, logoutMinimum)
	}
	return context.WithCancel(ctx)
}

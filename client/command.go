package client

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"strconv"
)

// Command is exec.CommandContext for a job of RunLocked: the command is killed when ctx ends, and so when
// the lock is in doubt. It keeps the lock if this program is killed; see Node.Inherit. The environment
// variable TokenVariable has the lock's token.
func Command(ctx context.Context, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, name, args...)
	if l := LockFrom(ctx); l != nil {
		l.space.node.Inherit(cmd)
		cmd.Env = append(cmd.Environ(), TokenVariable+"="+strconv.FormatUint(l.Token(), 10))
	}
	return cmd
}

// Exec replaces this program by a command, within a job of RunLocked. The command keeps the lock, and so do
// its children, until all have ended; see Node.KeepOverExec. It finds the token as with Command. Exec returns
// only if that fails.
func Exec(ctx context.Context, name string, args ...string) error {
	path, err := exec.LookPath(name)
	if err != nil {
		return err
	}
	env := os.Environ()
	if l := LockFrom(ctx); l != nil {
		if err := errors.Join(l.space.node.KeepOverExec(), l.Valid()); err != nil {
			return err
		}
		env = withToken(env, l.Token())
	}
	return &fs.PathError{Op: "execute", Path: path, Err: execFile(path, append([]string{name}, args...), env)}
}

// run calls job while the lock is held, and logs out.
func (l *Lock) run(ctx context.Context, job func(context.Context) error) (err error) {
	running, cancel := context.WithCancelCause(context.WithValue(ctx, lockKey{}, l))
	held := l.Context()
	stop := context.AfterFunc(held, func() { cancel(context.Cause(held)) })
	defer func() { // also after a panic
		stop()
		cancel(nil)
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

// logoutOfRun logs out. The node daemon ends the session also if the servers do not answer now.
func (n *Node) logoutOfRun(ctx context.Context) error {
	if !n.cfg.local {
		return n.Logout(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, logoutMinimum)
	defer cancel()
	if err := n.Logout(ctx); err != nil {
		n.log.Warn("node daemon has not confirmed the logout yet", "err", err)
	}
	return nil
}

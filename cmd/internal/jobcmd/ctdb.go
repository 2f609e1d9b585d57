package jobcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/proto/gulmerr"
)

// What CTDB reads: one character and no line end, since it takes any more output for the loss of the lock.
const (
	ctdbHeld    = "0"
	ctdbTaken   = "1"
	ctdbTimeout = "2"
	ctdbError   = "3"
)

const (
	// ctdbWait is how long the lock servers may take to answer, so that CTDB can soon try again.
	ctdbWait = 10 * time.Second
	// parentPeriod is how often it looks whether CTDB still runs.
	parentPeriod = 500 * time.Millisecond
	// methodsPeriod is how often it asks whether the node's fence methods have changed.
	methodsPeriod = 2 * time.Second
)

const ctdbLong = `Acquires the CTDB cluster lock and holds it until CTDB terminates this helper or exits. Put this
line in the [cluster] section of ctdb.conf on all nodes:

  cluster lock = !/usr/bin/gulm_tool ctdb-lock

It needs a local gulm_noded, but no configuration or certificate. If the holder's node fails, it is
fenced before another node gets the lock. LOCK is the name of the lock (default ctdb); set it if
several CTDB clusters share the lock servers.

During a lock server outage the helper keeps the lock if every fence method of this node stops the
host. Otherwise it exits when the lock is lost. It always exits when its session ends.

As CTDB expects, it prints 0 once it holds the lock, 1 if another node holds it, 2 if the lock
servers do not respond within 10 s, and 3 after any other error.`

// CTDBCommand returns the subcommand for CTDB.
func CTDBCommand(env *tool.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "ctdb-lock [LOCK]",
		Example: "  gulm_tool ctdb-lock",
		Short:   "Hold the cluster lock of CTDB",
		Long:    ctdbLong,
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			parent := os.Getppid()
			ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM)
			defer stop()
			return holdForCTDB(ctx, env.Stdout, parent, append(args, "ctdb")[0])
		},
	}
}

// holdForCTDB holds the lock until ctx ends, the process parent has ended, or the lock may be another
// node's while this machine runs.
func holdForCTDB(ctx context.Context, out io.Writer, parent int, name string) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timer := time.AfterFunc(ctdbWait, func() { cancel(gulmerr.New(gulmerr.ErrTimedOut, "no answer within %v", ctdbWait)) })
	defer timer.Stop()

	held := false
	hold := func(certain context.Context) error {
		lock := client.LockFrom(certain)
		if lock.Lockspace().Node().ClusterLease() > 0 {
			return gulmerr.New(gulmerr.ErrNoFence, "CTDB relies on fencing, but the cluster has leases only")
		}
		stops, err := lock.Lockspace().Node().FenceStops(certain)
		if !timer.Stop() {
			return context.Cause(ctx)
		}
		if err != nil {
			return err
		}
		held = true
		if _, err := io.WriteString(out, ctdbHeld); err != nil {
			return err
		}
		return keep(ctx, lock, stops, parent)
	}
	err := context.DeadlineExceeded
	for !held && errors.Is(err, context.DeadlineExceeded) { // one attempt is shorter than ctdbWait
		err = client.RunLocked(ctx, name, hold, client.WithConfig(client.Config{Process: "ctdb-lock"}), client.WithWait(0))
		if ctx.Err() != nil {
			break
		}
	}

	answer := ctdbError
	switch {
	case held:
		return err
	case errors.Is(err, gulmerr.ErrTryFailed):
		answer, err = ctdbTaken, nil // CTDB asks for it regularly
	case errors.Is(context.Cause(ctx), gulmerr.ErrTimedOut):
		answer = ctdbTimeout
	}
	_, printed := fmt.Fprint(out, answer)
	return errors.Join(err, printed)
}

// keep returns when ctx or the process parent has ended, or the lock must be given up. stops is the first answer of FenceStops.
func keep(ctx context.Context, lock *client.Lock, stops bool, parent int) error {
	var outlastsDoubt atomic.Bool
	outlastsDoubt.Store(stops)
	ctx, cancel := context.WithCancel(ctx)
	var asking sync.WaitGroup
	defer asking.Wait()
	defer cancel()
	node := lock.Lockspace().Node()
	asking.Go(func() { followMethods(ctx, node.FenceStops, &outlastsDoubt) })

	ticker := time.NewTicker(parentPeriod)
	defer ticker.Stop()
	for os.Getppid() == parent {
		changed := lock.Context().Done() // before Valid, so that no change falls between them
		switch err := lock.Valid(); {
		case err == nil:
		case !errors.Is(err, client.ErrLost) || !outlastsDoubt.Load():
			return nil // RunLocked reports why
		case !node.DaemonListens(context.WithoutCancel(ctx)): // nothing else would report the end of the session
			return errors.New("the node daemon has lost its session, or does not run")
		default:
			changed = nil
		}
		select {
		case <-ticker.C:
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
	return nil
}

// followMethods keeps the newest answer of ask in stops, until ctx ends.
func followMethods(ctx context.Context, ask func(context.Context) (bool, error), stops *atomic.Bool) {
	ticker := time.NewTicker(methodsPeriod)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		if answer, err := ask(ctx); err == nil {
			stops.Store(answer)
		}
	}
}

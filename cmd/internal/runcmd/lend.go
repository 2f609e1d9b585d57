package runcmd

import (
	"context"
	"errors"
	"fmt"
	"os/signal"
	"syscall"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/daemon"
)

// errCancelled ends a request whose caller has not begun to work, whether or not the lock has been granted.
var errCancelled = errors.New("the caller has cancelled its request")

// borrower is the caller's end of one lock of a coprocess.
type borrower interface {
	// begin hands the lock of a job's context to the caller.
	begin(ctx context.Context) error
	// isRelease reports whether a living caller has given the lock up. why has ended its requests.
	isRelease(ctx context.Context, why error) bool
	// abandon leaves the lock to the node daemon, which keeps it until the caller and its children have exited. It does not return,
	// since a logout would follow.
	abandon(guard *callerGuard)
}

// reusables are what one lock of a coprocess leaves to the next.
type reusables struct {
	sessions daemon.SessionPool
	guards   spareGuards
}

// lend takes the lock for the calling process, and holds it until wanted ends. kept is nil in a coprocess for one lock.
func (j *job) lend(wanted context.Context, process string, b borrower, kept *reusables) error {
	guard := &callerGuard{job: j}
	defer func() { guard.spare.Discard() }()
	options := j.options(process+" coprocess", guard)
	if kept != nil {
		guard.spares, options = &kept.guards, append(options, client.RunOption(daemon.WithSessionPool(&kept.sessions)))
	}
	return client.RunLocked(wanted, j.lock, func(ctx context.Context) error {
		guard.granted = time.Now()
		unused := func(why error) error {
			_ = guard.release()               // why says more
			_ = client.LockFrom(ctx).Unlock() // the caller has not begun, so --min-hold must not keep other hosts from the work
			return why
		}
		if err := b.begin(ctx); err != nil {
			return unused(err)
		}
		guard.keep(wanted) // not ctx: a doubt releases nothing
		why := context.Cause(wanted)
		if !b.isRelease(ctx, why) || guard.isTooLate() {
			b.abandon(guard)
		}
		if errors.Is(why, errCancelled) {
			return unused(why)
		}
		return guard.release()
	}, options...)
}

// grantLine tells the caller of the lock of a job's context.
func grantLine(ctx context.Context) string {
	return fmt.Sprintf("locked %d %d", client.LockFrom(ctx).Token(), max(client.SlotFrom(ctx), 1))
}

// ignoreSignals is for those that a terminal or a service manager sends to the caller too, which may clean up under a lock.
func ignoreSignals() {
	signal.Ignore(syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT)
}

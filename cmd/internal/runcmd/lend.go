package runcmd

import (
	"context"
	"errors"
	"fmt"
	"os/signal"
	"syscall"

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
	abandon()
}

// lender is the daemon.Supervisor of one lock of a coprocess.
type lender struct {
	*job
	killed killMark
}

// LoggedIn implements daemon.Supervisor.
func (l *lender) LoggedIn(n *daemon.Node) error {
	if l.mayWait() {
		n.PrepareJob(true)
	}
	return nil
}

// Registered implements daemon.Supervisor.
func (l *lender) Registered(job daemon.RegisteredJob) error { return l.killed.open(job) }

// lend takes the lock for the calling process, and holds it until wanted ends. pool is nil in a coprocess for one lock.
func (j *job) lend(wanted context.Context, process string, b borrower, pool *daemon.SessionPool) error {
	l := &lender{job: j}
	defer l.killed.close()
	return client.RunLocked(wanted, j.lock, func(ctx context.Context) error {
		unused := func(why error) error {
			_ = client.LockFrom(ctx).Unlock() // the caller has not begun, so --min-hold must not keep other hosts from the work
			return why
		}
		if err := b.begin(ctx); err != nil {
			return unused(err)
		}
		<-wanted.Done() // not ctx: a doubt releases nothing
		why := context.Cause(wanted)
		if !b.isRelease(ctx, why) || l.killed.isSet() {
			b.abandon()
		}
		if errors.Is(why, errCancelled) {
			return unused(why)
		}
		return nil
	}, append(j.options(process+" coprocess", l), client.RunOption(daemon.WithSessionPool(pool)))...)
}

// grantLine tells the caller of the lock of a job's context.
func grantLine(ctx context.Context) string {
	return fmt.Sprintf("locked %d %d", client.LockFrom(ctx).Token(), max(client.SlotFrom(ctx), 1))
}

// ignoreSignals is for those that a terminal or a service manager sends to the caller too, which may clean up under a lock.
func ignoreSignals() {
	signal.Ignore(syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT)
}

package client

import (
	"context"
	"time"
)

// WithMinHold keeps the lock until at least d after the job has started, however the job ends. Together with WithWait(0),
// a short job that several hosts start at about the same time runs once. A job that calls Unlock gives up the hold; with a
// node daemon it outlasts Logout.
//
// With a node daemon the cluster keeps the lock, so RunLocked returns when the job does and the process may exit. Without a node daemon
// RunLocked itself waits for the rest of d, or until its context ends.
func WithMinHold(d time.Duration) RunOption { return func(r *run) { r.MinHold = max(d, 0) } }

// held returns job with the minimum hold time around it. ctx is that of RunLocked.
func (r *run) held(ctx context.Context, l *Lock, job func(context.Context) error) func(context.Context) error {
	if r.MinHold == 0 {
		return job
	}
	return func(running context.Context) error {
		if l.Lockspace().node.jobs.Local {
			defer l.dropUnusedHold()
		} else {
			defer l.awaitHold(ctx, time.NewTimer(r.MinHold))
		}
		return job(running)
	}
}

// setHold tells the node daemon that the minimum hold time begins, if there are both.
func (r *run) setHold(ctx context.Context, l *Lock) error {
	if !r.daemonHolds(l) {
		return nil
	}
	asking, cancel := r.AnswerContext(ctx)
	defer cancel()
	return l.Lockspace().node.jobs.SetHold(asking, r.MinHold)
}

func (r *run) daemonHolds(l *Lock) bool { return r.MinHold != 0 && l.Lockspace().node.jobs.Local }

// awaitHold is the hold of a process without a node daemon.
func (l *Lock) awaitHold(ctx context.Context, over *time.Timer) {
	defer over.Stop()
	if !l.use.Held() {
		return
	}
	select {
	case <-over.C:
	case <-ctx.Done():
	case <-l.Lockspace().node.core.Ended():
	}
}

// dropUnusedHold lets the logout end the session at once if the lock was unlocked: that request may not have been sent yet.
func (l *Lock) dropUnusedHold() {
	if !l.use.Held() {
		l.Lockspace().node.jobs.CancelHold()
	}
}

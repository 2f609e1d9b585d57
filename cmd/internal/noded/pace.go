package noded

import (
	"context"
	"sync"

	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/noded/programs"
	"lock_gulmd/proto/gulmerr"
)

// userCallRate and userCallBurst limit the calls that local users cause. They are below the servers' limit for one certificate
// (rpc.Limiter): the rest is for the daemon's own session, without which the node expires.
const userCallRate, userCallBurst = 350, 3500

// userSessionRate is userCallRate for the calls that begin and end sessions. A job makes two of them, or three if it waits.
const userSessionRate = 3500

// pacer is the token bucket for the calls of local users.
type pacer struct {
	bucket *rate.Limiter
	// turns has a *semaphore.Weighted by jobtree.User. One call of each user waits at the bucket, so that users take turns.
	turns sync.Map
}

// wait returns when a user may cause so many calls to the servers.
func (p *pacer) wait(ctx context.Context, user jobtree.User, calls int) error {
	entry, _ := p.turns.LoadOrStore(user, semaphore.NewWeighted(1))
	turn := entry.(*semaphore.Weighted)
	err := turn.Acquire(ctx, 1)
	if err == nil {
		defer turn.Release(1)
		err = p.bucket.WaitN(ctx, calls)
	}
	if err != nil {
		return gulmerr.New(gulmerr.ErrUnavailable, "node daemon relays at most %.0f calls per second: retry later", p.bucket.Limit())
	}
	return nil
}

// Pace returns when the caller may cause so many calls to the servers.
func (f *forwarder) Pace(ctx context.Context, calls int) error {
	return f.pacer.waitForCaller(ctx, calls)
}

// paceSession is Pace for calls that begin and end sessions.
func (f *forwarder) paceSession(ctx context.Context, calls int) error {
	if f.countsApart.Load() {
		return f.sessionPacer.waitForCaller(ctx, calls)
	}
	return f.Pace(ctx, calls)
}

func (p *pacer) waitForCaller(ctx context.Context, calls int) error {
	c, err := programs.CallerOf(ctx)
	if err != nil {
		return gulmerr.New(gulmerr.ErrPermission, "%v", err)
	}
	return p.wait(ctx, c.User(), calls)
}

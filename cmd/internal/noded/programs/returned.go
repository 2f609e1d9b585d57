package programs

import (
	"bytes"
	"context"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/proto/names"
)

// The shell learns of a command's exit at the same moment as the node daemon, which must still end the session. This file keeps the
// next run from finding the lock of one that has returned.

const (
	// releasePatience bounds the wait for that end. It covers a failover, and leaves a login time to succeed.
	releasePatience = 2 * time.Second
	// releasePeriod is how often the wait looks whether something else keeps the lock.
	releasePeriod = 5 * time.Millisecond
)

// awaitRelease returns when the session of a finished program has ended, when isKept is true, or when ctx ends. isKept is called
// with mu held.
func (p *Programs) awaitRelease(ctx context.Context, r *Record, isKept func() bool) {
	for {
		p.mu.Lock()
		kept := r.holdUntil != 0 || isKept()
		p.mu.Unlock()
		if kept {
			return
		}
		select {
		case <-time.After(releasePeriod):
		case <-r.gone:
			return
		case <-ctx.Done():
			return
		}
	}
}

// AwaitPredecessors delays the login of a run until the finished runs of its lock on this node have released it.
func (p *Programs) AwaitPredecessors(ctx context.Context, next *Record) {
	ctx, cancel := context.WithTimeout(ctx, releasePatience)
	defer cancel()
	for _, r := range p.holdersBefore(next) {
		if r.OnEnd == client.ReleaseLocks && !p.IsAtWork(r) {
			p.awaitRelease(ctx, r, func() bool { return len(r.keepers) > 0 })
		}
	}
}

// holdersBefore returns the sessions that have had a grant of the lock that a run asks for.
func (p *Programs) holdersBefore(next *Record) (all []*Record) {
	p.mu.Lock()
	defer p.mu.Unlock()
	wanted := next.History.Run
	for _, r := range p.byID {
		if x := r.History.Run; wanted != nil && x != nil && x.Token != 0 && r != next && bytes.Equal(x.Lockspace, wanted.Lockspace) {
			if lock, _ := names.SlotOf(string(x.Lock)); lock == string(wanted.Lock) {
				all = append(all, r)
			}
		}
	}
	return all
}

// AwaitRelease is for the parent of a command that has exited. It returns when the command's session has ended, or after a moment. If
// other processes keep the lock, the result is a line about them for the job's standard error.
func (p *Programs) AwaitRelease(ctx context.Context, r *Record) (advice string) {
	p.mu.Lock()
	r.hasParent = !r.Advised
	p.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, releasePatience)
	defer cancel()
	p.awaitRelease(ctx, r, func() bool {
		if r.Advised && r.hasParent {
			advice = r.advice(r.keepers)
		}
		return r.Advised
	})
	return advice
}

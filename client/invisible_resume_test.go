//go:build e2e

package client_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/machine"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// resumeEvents must all occur with each variant.
var resumeEvents = []string{"resume broken", "number reused at once", "canceled", "timed out", "value written by Weaken"}

// kernelCaller lets a caller use the calls of the kernel side in place of the blocking ones.
type kernelCaller struct {
	// number is that of all its locks, 0 if it makes blocking calls. It changes only while the caller has no lock.
	number uint64
	// timesOut: the servers enforce its deadlines. Otherwise it calls Cancel.
	timesOut bool
	// unlocking is the lock of its newest StartUnlock, nil for none.
	unlocking *client.Lock
}

// runResumes makes rounds with broken connections. A seed does not determine which events occur, so it continues until all have.
func (p *program) runResumes() {
	const least, most = 3, 500
	missing := func(name string) bool { return p.met.Count(name) == 0 }
	p.lag = quiet // it includes two reconnects
	for i := 0; i < most && !p.failed && (i < least || slices.ContainsFunc(resumeEvents, missing)); i++ {
		p.resume(p.seed.Rand(fmt.Sprint("resume ", i)))
		p.sleep(p.lag + quiet)
		p.checkQuiet()
		p.releaseAll()
	}
	if !p.failed {
		p.met.Require(p.t, resumeEvents...)
	}
	p.lag = lag
	for _, c := range p.callers {
		c.number = 0
	}
}

// resume makes random calls while a node loses replies and its connection, and both again during its resume.
func (p *program) resume(rnd *rand.Rand) {
	for i, c := range p.callers {
		own := machine.FirstOwnNumber + uint64(i)
		c.kernelCaller = kernelCaller{number: pick(rnd, 0, own, own, own), timesOut: rnd.IntN(2) == 0}
	}
	ms := func(limit int) time.Duration { return time.Duration(rnd.IntN(limit)) * time.Millisecond }
	victim := pick(rnd, p.callers...)
	node, before, first, second := fmt.Sprint("n", victim.node+1), ms(80), ms(30), ms(10)
	if rnd.IntN(2) == 0 { // random steps seldom replace a value while the reply to its write is lost
		for _, c := range []*caller{victim, pick(rnd, p.callers...)} {
			at, try := time.Now().Add(before+lag), rnd.IntN(2) == 0
			c.start(time.Hour, func(ctx context.Context) { c.writeAt(ctx, at, try) })
			p.sleep(lag / 4)
		}
		before += lag / 2 // the loss begins with the first write
	}
	broken := make(chan bool, 1)
	time.AfterFunc(before, func() { broken <- p.cluster.BreakResume(node, first, second) })
	p.note("%s loses replies after %v for %v, and during its resume for %v", node, before, first, second)
	for len(broken) == 0 {
		c, own := pick(rnd, p.callers...), fork(rnd)
		c.start(pick(rnd, time.Hour, ms(10), ms(30), ms(30)), func(ctx context.Context) {
			held := c.lock != nil
			if c.lockStep(ctx, own, "a"); held && c.lock == nil {
				c.lockStep(ctx, own, "a")
			}
		})
		p.sleep(ms(4))
	}
	if <-broken {
		p.met.Hit("resume broken")
	}
}

// writeAt takes a lock, and not before a time writes the value block by a conversion to NL.
func (c *caller) writeAt(ctx context.Context, at time.Time, try bool) {
	if c.take(ctx, "a", client.EX, 0, false); c.lock != nil {
		c.sleep(time.Until(at))
		c.convert(ctx, client.NL, client.Value, try)
	}
}

// resultsOf returns where OnResult puts the results of a lock. A result can come before StartLock has returned the lock.
func (p *program) resultsOf(l *client.Lock) chan error {
	results, _ := p.results.LoadOrStore(l, make(chan error, 4))
	return results.(chan error)
}

// await returns the next result of a lock, and cancels the call when ctx ends. A denial that the caller has not caused stays
// as it is, and the referee rejects it.
func (c *caller) await(ctx context.Context, l *client.Lock) error {
	for done := ctx.Done(); ; {
		select {
		case err := <-c.resultsOf(l):
			if errors.Is(err, gulmerr.ErrCanceled) && ctx.Err() != nil {
				c.met.Hit("canceled")
				return ctx.Err()
			}
			return err
		case <-done:
			done = nil
			_ = l.Cancel() // fails if the result is on its way
		case <-time.After(time.Minute):
			return errors.New("the call has no result")
		}
	}
}

// request starts a request, and returns what the blocking call would.
func (c *caller) request(ctx context.Context, try bool, start func(client.Option) (*client.Lock, error)) (*client.Lock, error) {
	deadline, _ := ctx.Deadline()
	began, timeout := time.Now(), time.Until(deadline).Truncate(time.Millisecond)
	timesOut := c.timesOut && !try && timeout > 0 && timeout < quiet
	var option client.Option = client.Flag(0)
	if try {
		option = client.Flag(gulmv1.Flag_FLAG_NOQUEUE)
	} else if timesOut {
		option, ctx = client.WithTimeout(timeout), c.t.Context()
	}
	l, err := start(option)
	if err == nil {
		err = c.await(ctx, l)
	}
	if errors.Is(err, client.ErrTimedOut) && timesOut && time.Since(began) >= timeout {
		c.met.Hit("timed out")
		err = context.DeadlineExceeded
	}
	return l, err
}

// callLock, callConvert and callUnlock make the caller's kind of call. They run without the mutex, unless they do not wait.
func (c *caller) callLock(ctx context.Context, name string, mode client.Mode, flags client.Flag, try bool) (*client.Lock, error) {
	switch {
	case c.number != 0:
		return c.request(ctx, try, func(option client.Option) (*client.Lock, error) {
			l, err := c.ls.StartLock(ctx, name, mode, flags, option, client.Internal().Number(c.number))
			if err == nil && c.unlocking != nil && len(c.resultsOf(c.unlocking)) == 0 {
				c.met.Hit("number reused at once")
			}
			return l, err
		})
	case try:
		return c.ls.TryLock(ctx, name, mode, flags)
	}
	return c.ls.Lock(ctx, name, mode, flags)
}

func (c *caller) callConvert(ctx context.Context, l *client.Lock, mode client.Mode, flags client.Flag, try bool) error {
	switch from := l.Mode(); {
	case c.number != 0 && !try && mode != from && atMost(mode, from) && ctx.Err() == nil:
		if err := l.Weaken(mode, func() { c.resultsOf(l) <- nil }, flags); err != nil {
			return err
		}
		if from >= client.PW && flags == client.Value {
			c.met.Hit("value written by Weaken")
		}
		return c.await(c.t.Context(), l)
	case c.number != 0:
		_, err := c.request(ctx, try, func(option client.Option) (*client.Lock, error) { return l, l.StartConvert(ctx, mode, flags, option) })
		return err
	case try && mode != from && mode != client.NL && atMost(mode, from) && ctx.Err() == nil: // the lock may be cached
		done := make(chan struct{})
		err := l.Weaken(mode, func() { close(done) }, flags)
		if err == nil {
			<-done
		}
		return err
	case try:
		return l.TryConvert(ctx, mode, flags)
	}
	return l.Convert(ctx, mode, flags)
}

func (c *caller) callUnlock(l *client.Lock, flags client.Flag) error {
	if c.number == 0 {
		return l.Unlock(flags)
	}
	c.unlocking = l
	return l.StartUnlock(flags)
}

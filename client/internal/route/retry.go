package route

import (
	"cmp"
	"context"
	"math/rand/v2"
	"time"

	"lock_gulmd/proto/timing"
)

// retry returns the timeouts and the back-off for attempts on which a session with this expiry time depends. With an
// expiry time of 0 none does. Values that the program has set take precedence.
func (c *Config) retry(expiry time.Duration) timing.Retry {
	if expiry == 0 {
		longest := timing.ForRetry(unknownExpiry)
		return timing.Retry{PauseMin: c.PauseMin, PauseMax: c.PauseMax, Locate: c.ProbeLimit, Call: c.CallLimit, Connect: longest.Connect, Slow: longest.Slow}
	}
	r := timing.ForRetry(expiry)
	r.PauseMin = cmp.Or(c.Explicit.PauseMin, r.PauseMin)
	r.PauseMax = cmp.Or(c.Explicit.PauseMax, max(r.PauseMax, r.PauseMin))
	r.Locate = cmp.Or(c.Explicit.Locate, r.Locate)
	r.Call = cmp.Or(c.Explicit.Call, r.Call)
	return r
}

// maxStretch is how often a timeout is doubled.
const maxStretch = 3

// Stretch returns a timeout of the next attempt: twice as long after each one that timed out, but short enough for the
// session, if there is one. Many nodes that begin again and again keep overloaded servers from answering any of them.
func (r *Route) Stretch(limit time.Duration) time.Duration {
	stretched := limit << min(r.Timeouts, maxStretch)
	if r.Expiry == 0 {
		return stretched
	}
	return max(limit, min(stretched, timing.ForRetry(r.Expiry).Longest))
}

// Pauses grow from Min to Max. With next 0 the first one is Min.
type Pauses struct {
	Min, Max time.Duration
	next     time.Duration
}

// Wait pauses for a random time between half of the pause and all of it. It returns false if ctx
// ends first.
func (p *Pauses) Wait(ctx context.Context) bool {
	p.next = min(max(p.next, p.Min), p.Max)
	d := p.next/2 + rand.N(p.next/2+1)
	p.next *= 2
	return timing.Sleep(ctx, d)
}

// Reset makes the next pause the shortest one.
func (p *Pauses) Reset() { p.next = 0 }

// WithMinimum returns a context that ends with ctx, but not before d has passed.
func WithMinimum(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	longer, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	minimum := time.NewTimer(d)
	stop := context.AfterFunc(ctx, func() {
		select {
		case <-minimum.C:
		case <-longer.Done():
		}
		cancel(context.Cause(ctx))
	})
	return longer, func() {
		stop()
		minimum.Stop()
		cancel(nil)
	}
}

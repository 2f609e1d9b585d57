package live

import (
	"sync"
	"sync/atomic"
	"time"
)

// maxSkew is how far the wall clock may move against the monotonic clock before the clock checks
// whether the machine was suspended.
const maxSkew = 10 * time.Millisecond

// minSuspend is the shortest suspend that counts: two readings differ a little.
const minSuspend = time.Millisecond

// clock is the monotonic clock plus the time for which the machine was suspended. Go's monotonic
// clock stands still then, so that locks would look newer than they are.
type clock struct {
	base time.Time
	// suspended returns for how long the machine was suspended since it was started. atBase is what
	// it returned at base.
	suspended func() time.Duration
	atBase    time.Duration
	// suspendedSinceBase is as far as it is known. skew is how far the wall clock was ahead of the
	// time since base at that moment. Both are nanoseconds.
	suspendedSinceBase, skew atomic.Int64
	mu                       sync.Mutex
}

// newClock returns a clock that starts now. With nil it asks the kernel; tests pass a function.
func newClock(suspended func() time.Duration) *clock {
	if suspended == nil {
		suspended = suspendedTime
	}
	c := &clock{base: time.Now(), suspended: suspended, atBase: suspended()}
	c.skew.Store(c.wallClockAhead(c.base, 0))
	return c
}

// now returns the time, for differences only. It asks the kernel for how long the machine was
// suspended.
func (c *clock) now() time.Time {
	c.mu.Lock() // so that an older reading does not replace a newer one
	defer c.mu.Unlock()
	now := time.Now()
	total := c.suspended() - c.atBase
	if known := time.Duration(c.suspendedSinceBase.Load()); total < known+minSuspend {
		total = known
	}
	c.suspendedSinceBase.Store(int64(total))
	c.skew.Store(c.wallClockAhead(now, now.Sub(c.base)))
	return now.Add(total)
}

// sinceBase returns the time since base. It asks the kernel only if the wall clock has moved against
// the monotonic one, as in every suspend. If the wall clock was set back by the same time, it misses
// the suspend until the next call of now, which comes several times in an expiry time.
func (c *clock) sinceBase() time.Duration {
	now := time.Now()
	passed := now.Sub(c.base)
	if skew := c.wallClockAhead(now, passed) - c.skew.Load(); skew > int64(maxSkew) || skew < -int64(maxSkew) {
		return c.now().Sub(c.base)
	}
	return passed + time.Duration(c.suspendedSinceBase.Load())
}

// wallClockAhead returns the wall clock at now, less the time that has passed since base, in
// nanoseconds.
func (c *clock) wallClockAhead(now time.Time, passed time.Duration) int64 {
	return now.UnixNano() - int64(passed)
}

// AddSuspend counts d as time for which the machine was suspended. It is for tests.
func (c *clock) AddSuspend(d time.Duration) { c.suspendedSinceBase.Add(int64(d)) }

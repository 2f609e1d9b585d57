//go:build e2e

package client_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/servertest"
)

const forever = time.Duration(math.MaxInt64)

func conflict(a, b client.Mode) bool {
	return servertest.LockMode(a).ConflictsWith(servertest.LockMode(b))
}

// atMost reports whether mode a conflicts with nothing that b is compatible with.
func atMost(a, b client.Mode) bool {
	for m := range client.EX + 1 {
		if conflict(a, m) && !conflict(b, m) {
			return false
		}
	}
	return true
}

// weaker returns the strongest mode that is at most both.
func weaker(a, b client.Mode) client.Mode {
	m := min(a, b)
	for !atMost(m, a) || !atMost(m, b) {
		m--
	}
	return m
}

// period is a time in which the servers may have a caller's lock in a mode, or its request in their queue.
type period struct {
	resource string
	mode     client.Mode
	// requested: it may cause blocking callbacks. queues: it may wait.
	requested, queues bool
	since, until      time.Duration
}

// version is a value block, which readers may get until a time.
type version struct {
	text    string
	invalid bool
	until   time.Duration
}

// debt is a mode in which a caller has unlocked a resource, and for which its node's OnGiveBack has not been called.
type debt struct {
	node     int
	resource string
	mode     client.Mode
}

type lockModel struct {
	periods []*period
	values  map[string][]*version
	debts   map[debt]bool
	// called has the locks that got a blocking callback.
	called map[*client.Lock]bool
	// callbacks are those that are not checked yet.
	callbacks []period
	writes    int
}

func newLockModel() lockModel {
	return lockModel{
		values: map[string][]*version{"a": {{until: forever}}, "b": {{until: forever}}},
		debts:  map[debt]bool{}, called: map[*client.Lock]bool{},
	}
}

type lockCaller struct {
	lock *client.Lock
	// holds is the lock's period, asks that of the call that runs; nil for none.
	holds, asks *period
	// sure is the mode that the caller can rely on.
	sure client.Mode
	// valid is what Valid has to return.
	valid error
	// shown is the value and status of the lock at its newest grant.
	shown string
}

func valueAndStatus(l *client.Lock) string { return fmt.Sprintf("%q (%v)", l.Value(), l.Status()) }

// checkUnchanged demands that only a grant changes the value and status of a lock.
func (c *caller) checkUnchanged() {
	if c.lock != nil && valueAndStatus(c.lock) != c.shown {
		c.fail("value: %s was granted %s, and has %s now", c.name, c.shown, valueAndStatus(c.lock))
	}
}

func (c *caller) lockStep(ctx context.Context, rnd *rand.Rand, name string) {
	mode := pick(rnd, client.NL, client.CR, client.CW, client.PW, client.PR, client.PR, client.PR, client.PR, client.EX, client.EX, client.EX, client.EX)
	try := rnd.IntN(4) == 0
	c.checkUnchanged()
	switch {
	case c.lock == nil:
		flags := pick(rnd, 0, 0, 0, 0, 0, 0, 0, client.Value, client.Value, client.OrShared)
		if mode != client.CW && mode != client.EX {
			flags &^= client.OrShared
		}
		c.take(ctx, name, mode, flags, try)
	case rnd.IntN(3) == 0:
		c.convert(ctx, mode, pick(rnd, 0, 0, client.Value, client.Value, client.Value, client.SpoilValue), try)
	default:
		c.unlock(pick(rnd, 0, 0, 0, 0, 0, 0, client.Value, client.SpoilValue), rnd.IntN(2) == 0)
	}
}

func (c *caller) open(resource string, mode client.Mode, requested, queues bool) *period {
	c.periods = append(c.periods, &period{resource, mode, requested, queues, c.now(), forever})
	return c.periods[len(c.periods)-1]
}

func (c *caller) take(ctx context.Context, name string, mode client.Mode, flags client.Flag, try bool) {
	if c.silent {
		flags |= client.NoBlocking
	}
	c.note("%s lock %s %v, flags %#x, try %v", c.name, name, mode, flags, try)
	c.asks = c.open(name, mode, true, !try)
	began, over := c.now(), ctx.Err() != nil
	var l *client.Lock
	var err error
	c.outside(func() { l, err = c.callLock(ctx, name, mode, flags, try) })
	if !c.ended(err, began, over, try) {
		return
	}

	c.lock = l
	status := client.Status(0)
	if flags&client.OrShared != 0 && l.Mode() == client.PR {
		mode, status = client.PR, client.OtherMode
		c.asks.requested = c.others(began-c.lag, func(o *period) bool { return o.requested || conflict(o.mode, mode) }) || c.mayKeepWriter()
	}
	if flags&client.Value == 0 && l.Value() != nil || l.Status()&^client.ValueNotValid != status || flags == 0 && l.Status() != 0 {
		c.fail("status: %s has the value %q and the status %v", c.name, l.Value(), l.Status())
	}
	c.granted(mode, flags&client.Value != 0, began)
}

// ended checks the result of a call, and reports whether it is a grant. over says that its context had ended before.
func (c *caller) ended(err error, began time.Duration, over, try bool) bool {
	c.note("%s -> %v", c.name, err)
	c.asks.until = c.now()
	switch {
	case err == nil && over:
		c.fail("context: %s got a lock after its context had ended", c.name)
	case err == nil:
		c.valid = nil
	case isCancelled(err):
		c.asks.until += c.lag
	case try && errors.Is(err, client.ErrTryFailed):
		if !c.wasBlocked(began) {
			c.fail("try: nothing was in the way of %s", c.name)
		}
	case !errors.Is(err, client.ErrDeadlock) || c.lock == nil || !c.isQueueUsed(began):
		c.fail("error: %s: %v", c.name, err)
	}
	if err != nil {
		c.asks = nil
	}
	return err == nil
}

// others reports whether another period on the resource of the caller's request matches, and has lasted until a time.
func (c *caller) others(since time.Duration, match func(*period) bool) bool {
	return slices.ContainsFunc(c.periods, func(o *period) bool {
		return o != c.asks && o != c.holds && o.resource == c.asks.resource && o.until > since && match(o)
	})
}

func (c *caller) isQueueUsed(since time.Duration) bool {
	return c.others(since, func(o *period) bool { return o.queues })
}

func (c *caller) wasBlocked(since time.Duration) bool {
	return c.others(since, func(o *period) bool { return o.queues || conflict(o.mode, c.asks.mode) })
}

// mayKeepWriter reports whether a cache may have the resource of the caller's request in a mode that keeps readers out.
func (c *caller) mayKeepWriter() bool {
	return c.cache != nil && c.others(0, func(o *period) bool { return conflict(o.mode, client.PR) })
}

// granted checks a grant of the caller's request.
func (c *caller) granted(mode client.Mode, reads bool, began time.Duration) {
	name := c.asks.resource
	if c.holds != nil {
		c.holds.until = c.now()
	}
	c.holds, c.asks, c.sure = c.open(name, mode, false, false), nil, mode
	c.shown = valueAndStatus(c.lock)
	if c.lock.Mode() != mode || !errors.Is(c.lock.Valid(), c.valid) {
		c.fail("mode: %s has %v, want %v; %v", c.name, c.lock.Mode(), mode, c.lock.Valid())
	}
	for _, o := range c.callers {
		if o != c && o.lock != nil && o.lock.Name() == name && conflict(o.sure, mode) {
			c.fail("exclusion: %s has %v, and %s has %v", c.name, mode, o.name, o.sure)
		}
	}
	for d := range c.debts {
		if d.node != c.node && d.resource == name && conflict(d.mode, mode) {
			c.fail("give-back: %s has %v before OnGiveBack of n%d for %v", c.name, mode, d.node+1, d.mode)
		}
	}
	if !reads {
		return
	}

	if conflict(mode, client.PW) { // no writer beside it: only the newest will do
		began = forever - 1
	}
	text, invalid := strings.TrimRight(string(c.lock.Value()), "\x00"), c.lock.Status()&client.ValueNotValid != 0
	matches := func(v *version) bool { return v.text == text && v.invalid == invalid && v.until >= began }
	if versions := c.values[name]; len(c.lock.Value()) != 8 || !slices.ContainsFunc(versions, matches) {
		c.fail("value: %s reads %q (%v), the newest is %+v", c.name, c.lock.Value(), c.lock.Status(), *versions[len(versions)-1])
	}
}

// write prepares a call that writes the value block, if its flags say so. It returns the version that is replaced.
func (c *caller) write(flags client.Flag) *version {
	if flags == 0 {
		return &version{}
	}
	versions := c.values[c.lock.Name()]
	old := versions[len(versions)-1]
	next := &version{text: old.text, invalid: true, until: forever}
	if flags == client.Value {
		c.writes++
		next.text, next.invalid = fmt.Sprint("v", c.writes), false
		c.lock.SetValue([]byte(next.text))
	}
	c.values[c.lock.Name()] = append(versions, next)
	return old
}

func (c *caller) convert(ctx context.Context, mode client.Mode, flags client.Flag, try bool) {
	l, from := c.lock, c.sure
	c.note("%s convert %s %v to %v, flags %#x, try %v", c.name, l.Name(), from, mode, flags, try)
	writes := from == client.EX || from == client.PW && mode != client.EX
	replaced := &version{}
	if writes { // it never waits, and the referee has to know that it was applied
		ctx, replaced = c.t.Context(), c.write(flags)
	}
	written := fmt.Sprint("v", c.writes)
	c.asks, c.sure = c.open(l.Name(), mode, true, !try && !atMost(mode, from)), weaker(from, mode)
	began, over := c.now(), ctx.Err() != nil
	var err error
	c.outside(func() { err = c.callConvert(ctx, l, mode, flags, try) })
	replaced.until = c.now()
	if atMost(mode, from) && err != nil && !isCancelled(err) {
		c.fail("error: %s cannot weaken its lock: %v", c.name, err)
	}
	if writes && flags == client.Value && strings.TrimRight(string(l.Value()), "\x00") != written {
		c.fail("value: %s has written %q, and has %q now", c.name, written, l.Value())
	}
	asked := c.asks
	switch {
	case c.ended(err, began, over, try):
		c.granted(mode, flags == client.Value && !writes && mode >= from, began)
	case !isCancelled(err):
		c.sure = from
	case mode%2 == 0: // before the outcome is known
		c.unlock(0, false)
	default:
		c.sleep(c.lag)
		if c.asks = asked; l.Mode() != mode {
			mode = from
		}
		if !atMost(from, mode) {
			c.valid = client.ErrDemoted
		}
		c.granted(mode, false, began)
	}
}

func (c *caller) unlock(flags client.Flag, wait bool) {
	l, holds := c.lock, c.holds
	c.note("%s unlock %s %v, flags %#x, wait %v", c.name, l.Name(), c.sure, flags, wait)
	replaced := &version{}
	if c.sure >= client.PW {
		replaced = c.write(flags)
	}
	if c.writesBack && c.node < 2 && c.number == 0 && c.sure != client.NL {
		c.debts[debt{c.node, l.Name(), c.sure}] = true
	}
	c.lock, c.holds = nil, nil
	var err error
	if wait {
		c.outside(func() { err = l.UnlockWait(c.t.Context(), flags) })
		holds.until = c.now()
	} else {
		err, holds.until = c.callUnlock(l, flags), c.now()+c.lag
	}
	replaced.until = holds.until
	if err != nil || l.Mode() != client.NL || l.Valid() == nil {
		c.fail("unlock: %s has %v: %v", c.name, l.Mode(), err)
	}
}

// onGiveBack pays the debts that exist when it is called.
func (p *program) onGiveBack(node int, name string, left client.Mode) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.note("n%d OnGiveBack %s, left %v", node+1, name, left)
	var due []debt
	for d := range p.debts {
		if d.node == node && d.resource == name {
			due = append(due, d)
		}
	}
	p.sleep(p.writeTime)
	for _, d := range due {
		delete(p.debts, d)
	}
	for _, d := range due {
		if d.mode = weaker(d.mode, left); d.mode != client.NL {
			p.debts[d] = true
		}
	}
}

func (p *program) onBlocking(l *client.Lock, wanted client.Mode) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.note("blocking callback on %s for %v", l.Name(), wanted)
	p.called[l] = true
	p.callbacks = append(p.callbacks, period{resource: l.Name(), mode: wanted, since: p.now()})
}

// checkCallbacks demands a cause for each callback. A request that got its alternative mode at once is none.
func (p *program) checkCallbacks() {
	for _, b := range p.callbacks {
		if !slices.ContainsFunc(p.periods, func(o *period) bool {
			return o.requested && o.resource == b.resource && atMost(o.mode, b.mode) && o.since <= b.since && o.until > b.since-2*p.lag
		}) {
			p.fail("callback: at %v on %s for %v, for which no request waits", b.since, b.resource, b.mode)
		}
	}
	p.callbacks = nil
}

// checkLocksProgress demands that requests wait only if a holder is in the way of one of them, and that such holders know it.
func (p *program) checkLocksProgress() {
	waiting, blocked := map[string]*caller{}, map[string]bool{}
	for _, c := range p.callers {
		if c.asks == nil || c.asks.since > p.now()-quiet {
			continue
		}
		name := c.asks.resource
		waiting[name] = c
		for _, o := range p.callers {
			if o == c || o.holds == nil || o.holds.resource != name || !conflict(o.holds.mode, c.asks.mode) {
				continue
			}
			blocked[name] = true
			if o.asks == nil && o.holds.since < p.now()-quiet/2 && !p.silent && !p.called[o.lock] {
				p.fail("callback: %s waits for %s, which is not told", c.name, o.name)
			}
		}
	}
	for name, c := range waiting {
		if !blocked[name] {
			p.fail("progress: %s waits for %v, and no holder is in the way of any request", c.name, c.asks.mode)
		}
	}
}

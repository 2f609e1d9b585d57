package noded

import (
	"context"
	"fmt"
	"runtime/pprof"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/proto/ranges"
)

const (
	// nearDeadline is how long a call may take after its context has ended and its job has returned.
	nearDeadline = time.Second
	// logoutExtra is what Logout documents beyond that, and commandExit how long RunLocked waits for a command that it has killed.
	logoutExtra, commandExit = 4 * time.Second, time.Second
	// crashExtra is how long a panic with KeepLocks waits for earlier unlocks.
	crashExtra = 2 * time.Second
)

// violated fails the test, unless the caller has ended. Its goroutines outlive it.
func (a *actor) violated(rule, format string, args ...any) {
	if a.host.ask.Err() == nil {
		a.stuck("violated: %s: %s", rule, fmt.Sprintf(format, args...))
	}
}

// returned checks and counts a call that has just returned.
func (a *actor) returned(what string, due time.Time, err error) {
	a.log.Info("call returned", "actor", a.name, "what", what, "login", a.calls, "err", err)
	if resumed := a.host.resumedAt.Load(); resumed != nil { // a stopped process cannot return
		due = laterOf(due, *resumed)
	}
	if late := time.Since(due); late > nearDeadline && !a.host.isStopped.Load() {
		a.violated(what+" returns near its deadline", "%s is %v late: %v", a.name, late, err)
	}
	if err != nil {
		what += " failed"
	}
	a.hit(what)
}

// holding is a lock or range on which an application relies while valid returns nil.
type holding struct {
	by              *caller
	resource, owner string
	span            ranges.Span
	valid           func() error
}

// holderBook has what the applications rely on.
type holderBook struct {
	mu  sync.Mutex
	all []*holding
	// keeper is the machine with unfinished work under the lock "kept", nil for none.
	keeper atomic.Pointer[machine]
}

// hold checks a grant against all others, and records it until release.
func (a *actor) hold(resource, owner string, span ranges.Span, valid func() error) (release func()) {
	b, h := &a.callers.holders, holding{a.host, resource, owner, span, valid}
	b.mu.Lock()
	defer b.mu.Unlock()
	// With fencing even a lock in doubt stays with its holder until that has ended.
	counts := func(h *holding) bool { return h.by.ask.Err() == nil && (!a.leasesOnly || h.valid() == nil) }
	for _, other := range b.all {
		conflicts := other.resource == h.resource && other.owner != h.owner && other.span.Conflicts(h.span)
		if conflicts && counts(other) && counts(&h) {
			a.violated("holders do not overlap", "%s: %s has %v, and %s gets %v", h.resource, other.owner, other.span, h.owner, h.span)
		}
	}
	b.all = append(b.all, &h)
	return func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.all = slices.DeleteFunc(b.all, func(other *holding) bool { return other == &h })
	}
}

func (a *actor) holdLock(l *client.Lock) (release func()) {
	mode := map[client.Mode]ranges.Mode{client.PR: ranges.Read, client.EX: ranges.Write}[l.Mode()]
	return a.hold(l.Lockspace().Name()+"/"+l.Name(), fmt.Sprintf("%s with token %d", a.name, l.Token()), ranges.Span{Mode: mode}, l.Valid)
}

// endCalls ends the callers on defective machines, and lets the others complete their calls. Their long sessions remain.
func (w *room) endCalls() {
	for _, c := range w.callers.running() {
		if c.stopCalls(); !w.mustServe(c.machine) {
			c.stop()
		}
	}
	w.expect("the end of all calls", func() string {
		for _, c := range w.callers.running() {
			if c.busy.Load() > 0 {
				return c.name + " is busy"
			}
		}
		return ""
	})
	w.expect("each candidate to lead", w.candidateInVain)
	w.expect("a successor to get a kept lock", w.unreleasedKept)
}

// candidateInVain withdraws each leader, and names a candidate that has not led yet.
func (w *room) candidateInVain() (name string) {
	for _, c := range w.callers.running() {
		c.candidates = slices.DeleteFunc(c.candidates, func(x *candidate) bool {
			if !x.leads.Load() {
				name = c.name + " in " + x.election
				return false
			}
			x.withdraw()
			return true
		})
	}
	return name
}

// unreleasedKept lets a successor release the lock that a panic has left to the machine of a caller, and returns why that has failed.
func (w *room) unreleasedKept() string {
	for _, c := range w.callers.running() {
		if c.machine != w.callers.holders.keeper.Load() {
			continue
		}
		ctx, cancel := context.WithTimeout(c.ask, time.Minute)
		err := w.newActor(c, "heir").keep(ctx, c.machine.start(), false)
		if cancel(); err != nil {
			return err.Error()
		}
	}
	return ""
}

// leftByCallers ends the long sessions of the callers, and names a connection or a goroutine that one still has.
func (w *room) leftByCallers() string {
	for _, c := range w.callers.running() {
		c.leave()
		for _, p := range c.machine.running() {
			if n := locked(&c.machine.mu, func() int { return p.connections }); n > 0 {
				return fmt.Sprintf("%s has %d connections", p.host.Name(), n)
			}
		}
		var profile strings.Builder
		_ = pprof.Lookup("goroutine").WriteTo(&profile, 1) // a Builder does not fail
		for stack := range strings.SplitSeq(profile.String(), "\n\n") {
			if strings.Contains(stack, c.label()) {
				return stack
			}
		}
	}
	return ""
}

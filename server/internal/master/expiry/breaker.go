package expiry

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
)

// breakerFloor is how many nodes must be missing at the same time to pause fencing: one or
// two failures are ordinary, however small the cluster.
const breakerFloor = 3

// Breaker says when automatic expiry and fencing are paused; see ccs.LockGulm.
// The zero value never pauses.
type Breaker struct {
	Nodes, Percent int
	Window         time.Duration
}

// trips reports whether too many nodes are missing, of all that were logged in. The share
// counts only while there is a crowd to be fenced: machines that fail one after the other,
// each fenced before the next, soon are half of a small cluster.
func (b *Breaker) trips(missing, unfenced, of int) bool {
	tooMany := b.Nodes > 0 && missing > b.Nodes
	tooLarge := b.Percent > 0 && missing*100 > b.Percent*of
	return tooMany && missing >= breakerFloor || tooLarge && unfenced >= breakerFloor
}

// breaker is what a term remembers for deciding on a pause. The state lists the nodes
// that vanished lately, but not when: no clock is in the state. A new master counts the
// window from when it read the list.
type breaker struct {
	// gone says when this term learned that an incarnation had vanished.
	gone map[member.NodeID]time.Time
	// calmSince is since when few enough nodes are missing; zero while too many are.
	calmSince time.Time
	pause     tenure.PauseWatch
}

// census counts the nodes of a look.
type census struct {
	// missing and known are names of nodes: known are all that are logged in or
	// vanished within the window.
	missing, known map[string]bool
	// vanished are the incarnations that the state lists, over those of them whose
	// window has ended.
	vanished, over []member.NodeID
	// back are those of vanished whose node has logged in again since, even if it has
	// logged out after that.
	back map[member.NodeID]bool
	// fenced are those whose fence has succeeded or was acknowledged: their machines
	// need not be waited for.
	fenced map[member.NodeID]bool
	// unfenced are the missing nodes without those that are fenced or back, sorted.
	unfenced []string
	breaker  state.Breaker
	// longest is the longest silence that any node is allowed.
	longest time.Duration
}

// readVanished takes the breaker and the vanished nodes from the state.
func (c *census) readVanished(s *state.State) {
	c.breaker = s.Breaker()
	c.vanished = append(c.vanished, s.Vanished()...)
	for _, x := range c.vanished {
		n, _ := s.Members().Node(x.Node)
		proved := n.Fence.State == member.FenceSucceeded || n.Fence.State == member.FenceAcknowledged
		c.back[x] = n.Incarnation > x.Incarnation
		c.fenced[x] = n.State == member.Fenced && proved
	}
}

// countMissing adds the nodes that vanished within the window to a census. While
// fencing is paused because of them the window does not end: a node then counts until it
// has logged in again, or until it is fenced and only a few others are missing.
func (e *Expiry) countMissing(c *census) {
	c.listUnfenced()
	waitForNodes := c.breaker.Paused && c.breaker.Operator == ""
	few := len(c.unfenced) < breakerFloor
	limits := breakerLimits(e.Cluster())
	gone := make(map[member.NodeID]time.Time, len(c.vanished))
	for _, l := range c.vanished {
		at, known := e.breaker.gone[l]
		if !known {
			at = time.Now()
		}
		gone[l] = at

		if over := time.Since(at) > limits.Window; over && (!waitForNodes || c.back[l] || few && c.fenced[l]) {
			c.over = append(c.over, l)
			continue
		}
		c.missing[l.Node] = true
		c.known[l.Node] = true
	}
	e.breaker.gone = gone
	missing := slices.Clone(c.unfenced)
	e.missing.Store(&missing)
	e.loggedIn.Store(int64(len(c.known)))
}

// omit takes an incarnation out of the count, now and for later masters.
func (c *census) omit(l member.NodeID) {
	delete(c.missing, l.Node)
	if i := slices.Index(c.vanished, l); i >= 0 {
		c.vanished, c.over = slices.Delete(c.vanished, i, i+1), append(c.over, l)
	}
}

// listUnfenced lists the nodes that are silent, and those that vanished and are neither
// fenced nor back.
func (c *census) listUnfenced() {
	c.unfenced = slices.Collect(maps.Keys(c.missing))
	for _, l := range c.vanished {
		if !c.missing[l.Node] && !c.back[l] && !c.fenced[l] {
			c.unfenced = append(c.unfenced, l.Node)
		}
	}
	slices.Sort(c.unfenced)
}

// forgetVanished removes incarnations whose window has ended from the state's list, so
// that no later master counts them.
func (e *Expiry) forgetVanished(ctx context.Context, over []member.NodeID) error {
	if len(over) == 0 {
		return nil
	}
	result, err := e.Do(ctx, state.ForgetVanished{Term: e.Number, Nodes: over})
	if err == nil && result.Reason != reason.None {
		err = fmt.Errorf("change of the automatic pause is refused: %w", gulmerr.ErrStaleTerm)
	}
	return err
}

// mayExpire decides whether nodes may be expired now: not while fencing is paused, nor for an expiry time after an
// operator's pause, and not if too many are missing, which pauses it. It also ends a pause when few enough
// have been missing for long enough.
func (e *Expiry) mayExpire(ctx context.Context, l *look) (bool, error) {
	c := &l.census
	b := l.breaker
	limits := breakerLimits(e.Cluster())
	tooMany := limits.trips(len(c.missing), len(c.unfenced), len(c.known))
	if tooMany {
		e.breaker.calmSince = time.Time{}
	} else if e.breaker.calmSince.IsZero() {
		e.breaker.calmSince = time.Now()
	}

	// A new master cannot tell earlier: by then every missing node would be late.
	calm := !tooMany && time.Since(e.breaker.calmSince) > max(c.longest, e.Settings.Expiry)
	pausedByBreaker := b.Paused && b.Operator == ""
	reconnecting := e.breaker.pause.Since() <= max(c.longest, e.Settings.Expiry)

	switch {
	case calm && (pausedByBreaker || b.Overridden):
		text := fmt.Sprintf("%d of %d nodes are missing, few enough", len(c.missing), len(c.known))
		return true, e.changeBreaker(ctx, state.ResumeFencing{Term: e.Number, Reason: text}, "automatic fencing is resumed", text)
	case b.Paused:
		return false, nil
	case reconnecting:
		return false, nil
	case tooMany && !b.Overridden && len(l.suspects) > 0:
		text := fmt.Sprintf("%d of %d nodes vanished within %v", len(c.missing), len(c.known), limits.Window)
		return false, e.changeBreaker(ctx, state.PauseFencing{Term: e.Number, Reason: text},
			"automatic fencing is paused: too many nodes vanished at once; look for a common cause, then run gulm_tool fence resume", text)
	}
	return true, nil
}

// withoutFence returns the late nodes that hold nothing that requires a fence. They are
// expired also while fencing is paused: their leases end in any case, and their machines
// are not touched.
func (e *Expiry) withoutFence(late []suspect) []suspect {
	e.View(func(s *state.State) {
		late = slices.DeleteFunc(late, func(x suspect) bool { return !x.revocable && !s.Unfenced(x.node.Name) })
	})
	return late
}

// changeBreaker commits a pause or its end. It is no error if the state refuses because
// an operator was faster.
func (e *Expiry) changeBreaker(ctx context.Context, c state.Command, message, why string) error {
	result, err := e.Do(ctx, c)
	switch {
	case err != nil:
		return err
	case result.Reason == reason.StaleTerm:
		return fmt.Errorf("change of the automatic pause is refused: %w", gulmerr.ErrStaleTerm)
	case result.Reason == reason.None:
		e.Counters.CountBreaker(c)
		e.Log.Warn(message, "reason", why)
	}
	return nil
}

// AnnouncePause asks the sessions with a watchdog for a heartbeat, whose acknowledgement tells them whether fencing is paused.
func (e *Expiry) AnnouncePause() {
	e.View(func(s *state.State) {
		for _, x := range s.Members().Sessions() {
			if x.Watchdog.IsSet() || x.Withdrawal != 0 {
				e.streams.AskForBeat(x.Number)
			}
		}
	})
}

// LastCensus returns the nodes that were missing and not fenced at the last look, and how many were logged in.
func (e *Expiry) LastCensus() (missing []string, loggedIn int) {
	if e.missing.Load() != nil {
		return *e.missing.Load(), int(e.loggedIn.Load())
	}
	return nil, 0
}

// breakerLimits returns when automatic fencing is paused.
func breakerLimits(c *ccs.Config) Breaker {
	if c.LeasesOnly() {
		return Breaker{} // there is no fence to pause
	}
	lock := &c.Lock
	return Breaker{Nodes: lock.BreakerNodes, Percent: lock.BreakerPercent, Window: lock.BreakerWindow}
}

// BreakerTrips reports whether a configuration pauses fencing with so many missing nodes, so many of which are not
// fenced yet, of all that were logged in.
func BreakerTrips(c *ccs.Config, missing, unfenced, of int) bool {
	limits := breakerLimits(c)
	return limits.trips(missing, unfenced, of)
}

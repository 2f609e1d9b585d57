package dlm

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"lock_gulmd/client/machine"
)

// turn separates the times at which joining nodes give up. It is longer than a failed check with its pause.
const turn = 2 * portTimeout

// patience is how long a mount or an unmount waits for the other members at least. That is enough for several checks of the paths,
// and for the expiry of a member that is dead or cut off.
func (c *Controller) patience() time.Duration { return 2 * max(c.servers.Expiry(), portTimeout) }

// joinTimeout is how long a joining node waits for the list to be confirmed at most.
func (c *Controller) joinTimeout() time.Duration { return c.patience() + 2*turn }

// joinLimit is how long this node waits, given its last check. The members stay stopped while any joining node lacks a path. So
// those that reach the fewest members give up first, and do not fail the mounts of the others.
func (s *space) joinLimit(v machine.View) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch len(s.outages) {
	case 0:
		return s.joinTimeout() // the others may not reach this node, which it cannot see
	case len(v.Members) - 1:
		return s.patience()
	}
	return s.patience() + turn
}

// noteListing notes that the join still waits for the list to be confirmed.
func (s *space) noteListing() {
	if !s.listing.isCurrent() {
		s.listing.first = time.Now()
	}
	s.listing.last = time.Now()
}

// awaitMaster returns how long the lock servers took to answer. That time does not count against a join: without a master no
// member can confirm, leave or be expired.
func (c *Controller) awaitMaster(ctx context.Context) time.Duration {
	asked := time.Now()
	_, _ = c.servers.Nodes(ctx)
	return time.Since(asked)
}

// checkOverdue returns why the join has to be given up, nil if it continues. cause is why this node does not confirm the list, or nil.
func (s *space) checkOverdue(ctx context.Context, v machine.View, cause error) error {
	if time.Since(s.listing.first) < s.patience() {
		return nil
	}
	s.listing.first = s.listing.first.Add(s.awaitMaster(ctx))
	s.listing.last = time.Now()

	waited := time.Since(s.listing.first)
	if now := s.view(); waited < s.joinLimit(v) || now.Number != v.Number || now.Phase != v.Phase || ctx.Err() != nil {
		return nil
	}
	cause = cmp.Or(cause, fmt.Errorf("%w: the other members have not accepted this node: check that they reach its %s port %d, "+
		"and that none of their lockspaces is still recovering from a failure of this node (gulm_tool status)", errNoPath, s.dlm(), Port))
	return fmt.Errorf("gave up after %v: %w; then mount again", waited.Round(time.Second), cause)
}

// delaysLeave reports whether a clean leave waits until this kernel has finished a start. The others may start once this node has
// confirmed the list, and a leave would then stop them while they assign journals. A start that does not complete is given up.
func (s *space) delaysLeave() bool {
	if s.leaveAsked.IsZero() {
		s.leaveAsked = time.Now()
	}
	v := s.view()
	owesStart := v.Phase == machine.ViewListing && s.hasConfirmed(v) || v.Phase == machine.ViewStarting && !s.hasConfirmed(v)
	return owesStart && time.Since(s.leaveAsked) < s.patience()
}

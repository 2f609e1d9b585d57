package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"lock_gulmd/client/internal/pipeline"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// rangeCall is a request for a byte range from when it is queued until it is granted, refused or
// withdrawn.
type rangeCall struct {
	space  *Lockspace
	number uint64
	name   string
	wanted Range
	flags  Flag
	req    *pipeline.Request
	// file is that in which the request waits on this node since some time, nil if it does not. Then timer tells
	// the servers.
	file  *file
	since time.Time
	timer *time.Timer
	// ended is closed at the end; token and err are set before.
	ended chan struct{}
	token uint64
	err   error
}

// rangeLock takes a byte range, and waits as long as ctx allows.
func (ls *Lockspace) rangeLock(ctx context.Context, name string, r Range, flags Flag, options ...Option) (uint64, error) {
	ask := gather(options)
	ctx, cancel := ask.limit(ctx)
	defer cancel()
	token, err := ls.rangeLockOnce(ctx, name, r, flags, ask)
	if errors.Is(err, ErrLimit) && ls.node.makeRoom(ctx) {
		return ls.rangeLockOnce(ctx, name, r, flags, ask)
	}
	return token, err
}

func (ls *Lockspace) rangeLockOnce(ctx context.Context, name string, r Range, flags Flag, ask terms) (uint64, error) {
	c, err := ls.startRangeCall(ctx, name, r, flags, ask)
	if err == nil {
		err = c.await(ctx)
	}
	for isDelegated(err) {
		var keeper *Lock
		if keeper, err = ls.recall(ctx, name, flags); err != nil {
			break
		}
		c, err = ls.startRangeCall(ctx, name, r, flags, ask)
		_ = keeper.Unlock() // after the request; it fails only when the session is over
		if err == nil {
			err = c.await(ctx)
		}
	}
	if err != nil {
		return 0, ls.wrapRange("lock", name, r, asDeadline(err))
	}
	return c.token, nil
}

// startRangeCall queues the request, or answers it if the file is delegated to this node.
func (ls *Lockspace) startRangeCall(ctx context.Context, name string, r Range, flags Flag, ask terms) (*rangeCall, error) {
	msg, err := rangeMessage(gulmv1.Op_OP_RANGE_LOCK, name, r, flags)
	if err == nil {
		err = ask.writeRange(msg)
	}
	if err != nil {
		return nil, err
	}
	slot, f, err := ls.lockForRanges(ctx, msg)
	if err != nil {
		return nil, err
	}
	defer slot.unlock()

	n := ls.node
	n.lastLock++
	msg.Lock, msg.Lockspace = n.lastLock, ls.number
	c := &rangeCall{space: ls, number: n.lastLock, name: name, wanted: r, flags: Flag(msg.GetFlags()), ended: make(chan struct{})}
	c.req = &pipeline.Request{Msg: msg, Done: c.handleReply}
	n.ranges[c.number] = c
	if f != nil {
		f.start(c)
		return c, nil
	}
	c.req.HasSlot = slot.use()
	n.pipe.Push(c.req)
	return c, nil
}

// await waits for the end of the call. When ctx ends the request is withdrawn, but await waits for
// the answer: a range that was granted before has changed what its owner holds. Once the node's locks
// are lost, an answer may never come.
func (c *rangeCall) await(ctx context.Context) error {
	select {
	case <-c.ended:
	case <-ctx.Done():
		c.withdraw()
		defer time.AfterFunc(overdueLimit, c.warnOverdue).Stop()
		_, alive := c.space.node.live.Current()
		select {
		case <-c.ended:
		case <-alive.Done():
			return fmt.Errorf("%w: %w", context.Cause(ctx), ErrLost)
		}
		if errors.Is(c.err, gulmerr.ErrCanceled) {
			return context.Cause(ctx)
		}
	}
	if c.err != nil {
		return c.err
	}
	return c.space.node.live.Wait(ctx) // as in Lock.awaitCall
}

// withdraw removes the request if it was not sent, or asks the servers to withdraw it.
func (c *rangeCall) withdraw() {
	n := c.space.node
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case n.ranges[c.number] != c:
	case c.file != nil:
		c.file.withdraw(c)
	case n.pipe.RemoveUnsent(c.req):
		c.end(0, gulmerr.ErrCanceled)
	case c.flags&noQueue == 0:
		n.pipe.Push(&pipeline.Request{
			Msg:  &gulmv1.Request{Op: gulmv1.Op_OP_CANCEL, Lock: c.number},
			Done: func(reply *gulmv1.Reply, _ error) { c.handleCancelReply(reply) },
		})
	}
}

// handleReply takes the reply to the request. After QUEUED an event follows.
func (c *rangeCall) handleReply(reply *gulmv1.Reply, err error) {
	if err == nil && reply.GetOutcome() == gulmv1.Outcome_OUTCOME_QUEUED {
		return
	}
	c.end(reply.GetToken(), checkOutcome(reply, err, gulmv1.Outcome_OUTCOME_GRANTED))
}

// handleCancelReply takes the reply to CANCEL: the request was withdrawn, or granted before. After
// any other reply, the one to the request or an event ends the call.
func (c *rangeCall) handleCancelReply(reply *gulmv1.Reply) {
	switch reply.GetOutcome() {
	case gulmv1.Outcome_OUTCOME_CANCELLED:
		c.end(0, gulmerr.ErrCanceled)
	case gulmv1.Outcome_OUTCOME_GRANTED:
		c.endAcknowledged(reply.GetToken(), nil)
	}
}

// handleEvent takes the event that ends a queued request.
func (c *rangeCall) handleEvent(e *gulmv1.Event) {
	switch e.GetKind() {
	case gulmv1.EventKind_EVENT_KIND_GRANTED:
		c.endAcknowledged(e.GetToken(), nil)
	case gulmv1.EventKind_EVENT_KIND_DENIED:
		c.endAcknowledged(0, denialError(e))
	}
}

// endAcknowledged ends a call whose request was queued: the servers remember how it ended until
// that is acknowledged.
func (c *rangeCall) endAcknowledged(token uint64, err error) {
	if c.end(token, err) {
		c.space.node.acknowledgeEnd(c.number)
	}
}

// end ends the call. It returns false if the call had ended before.
func (c *rangeCall) end(token uint64, err error) bool {
	n := c.space.node
	if n.ranges[c.number] != c {
		return false
	}
	delete(n.ranges, c.number)
	c.token, c.err = token, err
	close(c.ended)
	return true
}

// endRangeCalls ends the calls of a lockspace that was left: the servers have withdrawn their
// requests without an event.
func (ls *Lockspace) endRangeCalls() {
	for _, c := range ls.node.ranges {
		if c.space == ls {
			c.endAcknowledged(0, ErrNoLockspace)
		}
	}
}

// endCallsBefore ends the matching calls whose requests the servers got before r: r has withdrawn
// them without an event.
func (ls *Lockspace) endCallsBefore(r *pipeline.Request, matching func(*rangeCall) bool) {
	for _, c := range ls.node.ranges {
		if c.space == ls && matching(c) && c.req.Sent() && c.req.Msg.GetSeq() < r.Msg.GetSeq() {
			c.endAcknowledged(0, gulmerr.ErrCanceled)
		}
	}
}

// rangeClose unlocks all ranges of an owner, in one file, or in all files and with flock locks if
// name is empty.
func (ls *Lockspace) rangeClose(ctx context.Context, name string, owner RangeOwner) error {
	msg, err := rangeMessage(gulmv1.Op_OP_RANGE_CLOSE, name, Range{Owner: owner}, 0)
	if err == nil {
		msg.RangeEnd = 0
		_, err = ls.askForRanges(ctx, msg, gulmv1.Outcome_OUTCOME_UNLOCKED, func(f *file) { f.closeOwner(owner) }, func(r *pipeline.Request) {
			ls.endCallsBefore(r, func(c *rangeCall) bool {
				return c.wanted.Owner == owner && (name == "" || name == c.name && c.flags&rangeFlock == 0)
			})
		})
	}
	if err != nil {
		return fmt.Errorf("close ranges of owner %d of %q in lockspace %q: %w", owner, name, ls.name, err)
	}
	return nil
}

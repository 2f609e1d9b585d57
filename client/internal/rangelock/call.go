package rangelock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/internal/live"
	"lock_gulmd/client/internal/locks"
	"lock_gulmd/client/internal/rangebook"
	"lock_gulmd/client/internal/stream"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// call is a request for a byte range from when it is queued until it is granted, refused or
// withdrawn.
type call struct {
	space  *Space
	number uint64
	name   string
	wanted Range
	flags  locks.Flag
	req    *stream.Request
	// entry is the request in the lockspace's book, nil unless it has gone to the servers.
	entry *rangebook.Request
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

// errWithdrawn ends a call for a range that has to be repeated: the servers withdraw the queued requests of a node that they expire.
var errWithdrawn = gulmerr.New(gulmerr.ErrUnavailable, "the request was withdrawn while this node was cut off from the lock servers")

// Lock takes a byte range, and waits as long as ctx allows.
func (sp *Space) Lock(ctx context.Context, name string, r Range, flags locks.Flag, ask locks.Terms) (uint64, error) {
	if sp.locks.WritesBack() {
		return 0, errRangeWritesBack
	}
	ctx, cancel := ask.Limit(ctx)
	defer cancel()
	for {
		token, err := sp.lockOnce(ctx, name, r, flags, ask)
		if errors.Is(err, gulmerr.ErrLimit) && sp.table.makeRoom(ctx) {
			token, err = sp.lockOnce(ctx, name, r, flags, ask)
		}
		if !errors.Is(err, errWithdrawn) {
			return token, err
		}
	}
}

func (sp *Space) lockOnce(ctx context.Context, name string, r Range, flags locks.Flag, ask locks.Terms) (uint64, error) {
	c, err := sp.startCall(ctx, name, r, flags, ask)
	if err == nil {
		err = c.await(ctx)
	}
	for isDelegated(err) {
		var keeper *locks.Lock
		if keeper, err = sp.recall(ctx, name, flags); err != nil {
			break
		}
		c, err = sp.startCall(ctx, name, r, flags, ask)
		_ = keeper.Unlock(0, false, nil) // after the request; it fails only when the session is over
		if err == nil {
			err = c.await(ctx)
		}
	}
	if err != nil {
		return 0, locks.AsDeadline(err)
	}
	return c.token, nil
}

// startCall queues the request, or answers it if the file is delegated to this node.
func (sp *Space) startCall(ctx context.Context, name string, r Range, flags locks.Flag, ask locks.Terms) (*call, error) {
	msg, err := rangeMessage(gulmv1.Op_OP_RANGE_LOCK, name, r, flags)
	if err == nil {
		err = writeTerms(msg, ask)
	}
	if err != nil {
		return nil, err
	}
	slot, f, err := sp.lockForRanges(ctx, msg)
	for f != nil && sp.table.core.Live.Check() != nil && f.isFree(r) { // a local grant is final, so the wait comes first
		slot.Unlock()
		if err := sp.table.core.Live.Wait(ctx); err != nil {
			return nil, err
		}
		slot, f, err = sp.lockForRanges(ctx, msg)
	}
	if err != nil {
		return nil, err
	}
	defer slot.Unlock()
	if err := sp.core.LeaseError(); err != nil {
		return nil, err
	}
	if f != nil && f.lock == nil { // its lease has just been found expired
		f = nil
	}

	t := sp.table
	msg.Lock, msg.Lockspace = t.core.Numbers.Next(), sp.core.Number()
	c := &call{space: sp, number: msg.GetLock(), name: name, wanted: r, flags: locks.Flag(msg.GetFlags()), ended: make(chan struct{})}
	c.req = &stream.Request{Msg: msg, Done: c.handleReply}
	t.calls[c.number] = c
	if f != nil {
		f.start(c)
		return c, nil
	}
	c.req.HasSlot = slot.Use()
	c.send()
	return c, nil
}

// send queues the request for the servers.
func (c *call) send() {
	c.entry = c.space.beginRange(c.req.Msg)
	c.space.table.core.Pipe.Push(c.req)
}

// await waits for the end of the call, and withdraws the request if ctx ends first. After an error a grant is undone, whenever it comes.
func (c *call) await(ctx context.Context) error {
	var err error
	select {
	case <-c.ended:
		err = c.err
	case <-ctx.Done():
		c.withdraw()
		err = c.awaitVerdict(ctx)
	}
	if c.entry == nil {
		return err
	}
	if err == nil {
		err = c.space.core.AwaitValid(ctx) // as in Lock.awaitCall
	}
	return c.leave(err)
}

// awaitVerdict waits for the result of a request that is being withdrawn: briefly, unless that result must be known. Once the
// node's locks are lost, an answer may never come.
func (c *call) awaitVerdict(ctx context.Context) error {
	var limit <-chan time.Time
	if !rangebook.IsPatient(ctx) && c.canUndo() {
		limit = time.After(core.VerdictLimit)
	}
	defer time.AfterFunc(overdueLimit, c.warnOverdue).Stop()
	_, alive := c.space.table.core.Live.Current()
	select {
	case <-c.ended:
	case <-alive.Done():
	case <-limit:
	}
	switch ended := core.IsClosed(c.ended); {
	case ended && !errors.Is(c.err, gulmerr.ErrCanceled):
		return c.err
	case !ended && alive.Err() != nil:
		return fmt.Errorf("%w: %w", context.Cause(ctx), live.ErrLost)
	}
	return context.Cause(ctx)
}

// canUndo reports whether the owner could get back exactly what it had before a grant.
func (c *call) canUndo() bool {
	t := c.space.table
	t.core.Mu.Lock()
	defer t.core.Mu.Unlock()
	return c.entry != nil && t.knowsAllRanges() && !c.space.book.Downgrades(c.entry)
}

// leave records that the caller returns with err, and completes that error.
func (c *call) leave(err error) error {
	sp := c.space
	sp.table.core.Mu.Lock()
	defer sp.table.core.Mu.Unlock()
	c.entry.Abandoned = err != nil
	if c.entry.Abandoned && c.err == nil && sp.book.Downgrades(c.entry) {
		err = fmt.Errorf("%w; %w", err, locks.ErrDemoted)
	}
	if core.IsClosed(c.ended) {
		c.settle()
	}
	if err == nil && (sp.core.IsWithdrawing() || sp.core.IsLeft()) { // while the grant waited for a heartbeat
		return cmp.Or(sp.table.core.Cause(), gulmerr.ErrNoLockspace)
	}
	return err
}

// isAbandoned reports whether the caller has returned with an error.
func (c *call) isAbandoned() bool { return c.entry != nil && c.entry.Abandoned }

// settle keeps or undoes the grant, when the call has ended and its caller has returned.
func (c *call) settle() {
	keeps := !c.entry.Abandoned || !c.space.table.knowsAllRanges()
	if c.err == nil && keeps {
		c.space.book.Accept(c.entry)
	}
	c.space.endRange(c.entry)
}

// withdraw removes the request if it was not sent, or asks the servers to withdraw it.
func (c *call) withdraw() {
	t := c.space.table
	t.core.Mu.Lock()
	defer t.core.Mu.Unlock()
	switch {
	case t.calls[c.number] != c:
	case c.file != nil:
		c.file.withdraw(c)
	case t.core.Pipe.RemoveUnsent(c.req):
		c.end(0, gulmerr.ErrCanceled)
	case c.flags&locks.NoQueue == 0:
		t.core.Pipe.Push(&stream.Request{
			Msg:  &gulmv1.Request{Op: gulmv1.Op_OP_CANCEL, Lock: c.number},
			Done: func(reply *gulmv1.Reply, _ error) { c.handleCancelReply(reply) },
		})
	}
}

// handleReply takes the reply to the request. After QUEUED an event follows.
func (c *call) handleReply(reply *gulmv1.Reply, err error) {
	if c.flags&Flock != 0 && !core.IsClosed(c.ended) {
		c.space.book.DropOtherKind(c.entry)
	}
	if err == nil && reply.GetOutcome() == gulmv1.Outcome_OUTCOME_QUEUED {
		return
	}
	c.end(reply.GetToken(), core.CheckOutcome(reply, err, gulmv1.Outcome_OUTCOME_GRANTED))
}

// handleCancelReply takes the reply to CANCEL: the request was withdrawn, or granted before. After
// any other reply, the one to the request or an event ends the call.
func (c *call) handleCancelReply(reply *gulmv1.Reply) {
	switch reply.GetOutcome() {
	case gulmv1.Outcome_OUTCOME_CANCELLED:
		c.end(0, gulmerr.ErrCanceled)
	case gulmv1.Outcome_OUTCOME_GRANTED:
		c.endAcknowledged(reply.GetToken(), nil)
	}
}

// handleEvent takes the event that ends a queued request.
func (c *call) handleEvent(e *gulmv1.Event) {
	switch e.GetKind() {
	case gulmv1.EventKind_EVENT_KIND_GRANTED:
		c.endAcknowledged(e.GetToken(), nil)
	case gulmv1.EventKind_EVENT_KIND_DENIED:
		if core.IsWithdrawal(e) {
			c.endAcknowledged(0, errWithdrawn)
		} else {
			c.endAcknowledged(0, core.DenialError(e))
		}
	}
}

// endAcknowledged ends a call whose request was queued: the servers remember how it ended until
// that is acknowledged.
func (c *call) endAcknowledged(token uint64, err error) {
	if c.end(token, err) {
		c.space.table.core.AcknowledgeEnd(c.number)
	}
}

// end ends the call. It returns false if the call had ended before.
func (c *call) end(token uint64, err error) bool {
	t := c.space.table
	if t.calls[c.number] != c {
		return false
	}
	delete(t.calls, c.number)
	if err == nil && c.space.core.IsWithdrawing() { // the range is about to move to another node
		token, err = 0, gulmerr.ErrNoLockspace
	}
	c.token, c.err = token, err
	if c.entry != nil && err == nil {
		c.token = max(token, t.core.Pipe.LostTokens) // as for a lock
		c.space.book.Applied(c.entry)
	}
	if c.isAbandoned() {
		c.settle()
	}
	close(c.ended)
	return true
}

// endCallsBefore ends the matching calls whose requests the servers got before r: r has withdrawn
// them without an event.
func (sp *Space) endCallsBefore(r *stream.Request, matching func(*call) bool) {
	for _, c := range sp.table.calls {
		if c.space == sp && matching(c) && c.req.Sent() && c.req.Msg.GetSeq() < r.Msg.GetSeq() {
			c.endAcknowledged(0, gulmerr.ErrCanceled)
		}
	}
}

// overdueLimit is how long a call for a range outlasts its context without a warning.
const overdueLimit = time.Second

func (c *call) warnOverdue() {
	c.space.table.core.Log.Warn("range lock outlasts its context: it waits until a lock server confirms the cancel, or the node's locks are lost",
		"lockspace", c.space.core.Name(), "resource", c.name)
}

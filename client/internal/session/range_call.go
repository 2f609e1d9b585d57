package session

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/internal/rangebook"
	"lock_gulmd/client/internal/stream"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/ranges"
)

// rangeCall is a request for a byte range from when it is queued until it is granted, refused or
// withdrawn.
type rangeCall struct {
	space  *Lockspace
	number uint64
	name   string
	wanted Range
	flags  Flag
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

// rangeLock takes a byte range, and waits as long as ctx allows.
func (ls *Lockspace) rangeLock(ctx context.Context, name string, r Range, flags Flag, options ...Option) (uint64, error) {
	if ls.cache.writesBack() {
		return 0, ls.wrapRange("lock", name, r, errRangeWritesBack)
	}
	ask := gather(options)
	ctx, cancel := ask.limit(ctx)
	defer cancel()
	for {
		token, err := ls.rangeLockOnce(ctx, name, r, flags, ask)
		if errors.Is(err, ErrLimit) && ls.node.makeRoom(ctx) {
			token, err = ls.rangeLockOnce(ctx, name, r, flags, ask)
		}
		if !errors.Is(err, errWithdrawn) {
			return token, err
		}
	}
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
	for f != nil && ls.node.core.Live.Check() != nil && f.isFree(r) { // a local grant is final, so the wait comes first
		slot.Unlock()
		if err := ls.node.core.Live.Wait(ctx); err != nil {
			return nil, err
		}
		slot, f, err = ls.lockForRanges(ctx, msg)
	}
	if err != nil {
		return nil, err
	}
	defer slot.Unlock()
	if err := ls.core.LeaseError(); err != nil {
		return nil, err
	}
	if f != nil && f.lock == nil { // its lease has just been found expired
		f = nil
	}

	n := ls.node
	msg.Lock, msg.Lockspace = n.core.Numbers.Next(), ls.core.Number()
	c := &rangeCall{space: ls, number: msg.GetLock(), name: name, wanted: r, flags: Flag(msg.GetFlags()), ended: make(chan struct{})}
	c.req = &stream.Request{Msg: msg, Done: c.handleReply}
	n.ranges[c.number] = c
	if f != nil {
		f.start(c)
		return c, nil
	}
	c.req.HasSlot = slot.Use()
	c.send()
	return c, nil
}

// send queues the request for the servers.
func (c *rangeCall) send() {
	c.entry = c.space.beginRange(c.req.Msg)
	c.space.node.core.Pipe.Push(c.req)
}

// await waits for the end of the call, and withdraws the request if ctx ends first. After an error a grant is undone, whenever it comes.
func (c *rangeCall) await(ctx context.Context) error {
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
func (c *rangeCall) awaitVerdict(ctx context.Context) error {
	var limit <-chan time.Time
	if !rangebook.IsPatient(ctx) && c.canUndo() {
		limit = time.After(core.VerdictLimit)
	}
	defer time.AfterFunc(overdueLimit, c.warnOverdue).Stop()
	_, alive := c.space.node.core.Live.Current()
	select {
	case <-c.ended:
	case <-alive.Done():
	case <-limit:
	}
	switch ended := core.IsClosed(c.ended); {
	case ended && !errors.Is(c.err, gulmerr.ErrCanceled):
		return c.err
	case !ended && alive.Err() != nil:
		return fmt.Errorf("%w: %w", context.Cause(ctx), ErrLost)
	}
	return context.Cause(ctx)
}

// canUndo reports whether the owner could get back exactly what it had before a grant.
func (c *rangeCall) canUndo() bool {
	n := c.space.node
	n.core.Mu.Lock()
	defer n.core.Mu.Unlock()
	return c.entry != nil && n.knowsAllRanges() && !c.space.book.Downgrades(c.entry)
}

// knowsAllRanges is false for a node daemon that has taken its session over. An undo could release a range of the earlier process.
func (n *Node) knowsAllRanges() bool { return !n.core.TookOver() }

// leave records that the caller returns with err, and completes that error.
func (c *rangeCall) leave(err error) error {
	ls := c.space
	ls.node.core.Mu.Lock()
	defer ls.node.core.Mu.Unlock()
	c.entry.Abandoned = err != nil
	if c.entry.Abandoned && c.err == nil && ls.book.Downgrades(c.entry) {
		err = fmt.Errorf("%w; %w", err, ErrDemoted)
	}
	if core.IsClosed(c.ended) {
		c.settle()
	}
	if err == nil && (ls.core.IsWithdrawing() || ls.core.IsLeft()) { // while the grant waited for a heartbeat
		return cmp.Or(ls.node.core.Cause(), error(ErrNoLockspace))
	}
	return err
}

// isAbandoned reports whether the caller has returned with an error.
func (c *rangeCall) isAbandoned() bool { return c.entry != nil && c.entry.Abandoned }

// settle keeps or undoes the grant, when the call has ended and its caller has returned.
func (c *rangeCall) settle() {
	keeps := !c.entry.Abandoned || !c.space.node.knowsAllRanges()
	if c.err == nil && keeps {
		c.space.book.Accept(c.entry)
	}
	c.space.endRange(c.entry)
}

// beginRange enters a request that locks, unlocks or closes in the book. endRange follows.
func (ls *Lockspace) beginRange(msg *gulmv1.Request) *rangebook.Request {
	r := &rangebook.Request{
		Owner: msg.GetRangeOwner(), File: rangebook.File{Name: string(msg.GetName()), Flock: Flag(msg.GetFlags())&rangeFlock != 0}, Span: spanAfter(msg),
	}
	ls.book.Begin(r)
	return r
}

// endRange closes a request in the book, and undoes the grants that no caller wants any more.
func (ls *Lockspace) endRange(r *rangebook.Request) {
	undo := ls.book.End(r)
	ls.node.core.NoteProgress()
	if ls.node.core.Cause() != nil || ls.core.IsLeft() {
		return
	}
	for _, r := range undo {
		ls.sendUndo(r)
	}
}

// undoesRanges reports whether a failed call may still have a range. The node's lock is held.
func (n *Node) undoesRanges() bool {
	for ls := range n.lockspaces {
		if ls.book.IsUndoing() {
			return true
		}
	}
	return false
}

// undoPause is the time after which a rejected undo is repeated. The servers may have had no room to split a range, or
// another session was asking for the file's delegation.
const undoPause = time.Second

func (ls *Lockspace) sendUndo(r *rangebook.Request) {
	op, flags, want := gulmv1.Op_OP_RANGE_UNLOCK, Flag(0), gulmv1.Outcome_OUTCOME_UNLOCKED
	if r.Span.Mode != ranges.Nothing {
		op, flags, want = gulmv1.Op_OP_RANGE_LOCK, noQueue, gulmv1.Outcome_OUTCOME_GRANTED
	}
	if r.File.Flock {
		flags |= rangeFlock
	}
	msg, _ := rangeMessage(op, r.File.Name, rangeOf(RangeOwner(r.Owner), r.Span), flags) // it is part of a valid one
	msg.Lockspace = ls.core.Number()
	ls.node.core.Submit(&stream.Request{Msg: msg}, want, func(err error) {
		if err == nil {
			ls.book.Applied(r)
			ls.endRange(r)
			return
		}
		time.AfterFunc(undoPause, func() {
			ls.node.core.Mu.Lock()
			defer ls.node.core.Mu.Unlock()
			ls.endRange(r)
		})
	})
}

// submitRelease is submit for a request that unlocks or closes.
func (ls *Lockspace) submitRelease(slot *core.Slot, msg *gulmv1.Request, onSuccess func(*stream.Request)) <-chan core.Answer {
	defer slot.Unlock()
	msg.Lockspace = ls.core.Number()
	r, entry := &stream.Request{HasSlot: slot.Use(), Msg: msg}, ls.beginRange(msg)
	return ls.node.core.Submit(r, gulmv1.Outcome_OUTCOME_UNLOCKED, func(err error) {
		defer ls.endRange(entry)
		if err != nil {
			return
		}
		ls.book.Applied(entry)
		if onSuccess != nil {
			onSuccess(r)
		}
	})
}

// withdraw removes the request if it was not sent, or asks the servers to withdraw it.
func (c *rangeCall) withdraw() {
	n := c.space.node
	n.core.Mu.Lock()
	defer n.core.Mu.Unlock()
	switch {
	case n.ranges[c.number] != c:
	case c.file != nil:
		c.file.withdraw(c)
	case n.core.Pipe.RemoveUnsent(c.req):
		c.end(0, gulmerr.ErrCanceled)
	case c.flags&noQueue == 0:
		n.core.Pipe.Push(&stream.Request{
			Msg:  &gulmv1.Request{Op: gulmv1.Op_OP_CANCEL, Lock: c.number},
			Done: func(reply *gulmv1.Reply, _ error) { c.handleCancelReply(reply) },
		})
	}
}

// handleReply takes the reply to the request. After QUEUED an event follows.
func (c *rangeCall) handleReply(reply *gulmv1.Reply, err error) {
	if c.flags&rangeFlock != 0 && !core.IsClosed(c.ended) {
		c.space.book.DropOtherKind(c.entry)
	}
	if err == nil && reply.GetOutcome() == gulmv1.Outcome_OUTCOME_QUEUED {
		return
	}
	c.end(reply.GetToken(), core.CheckOutcome(reply, err, gulmv1.Outcome_OUTCOME_GRANTED))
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
		if core.IsWithdrawal(e) {
			c.endAcknowledged(0, errWithdrawn)
		} else {
			c.endAcknowledged(0, core.DenialError(e))
		}
	}
}

// endAcknowledged ends a call whose request was queued: the servers remember how it ended until
// that is acknowledged.
func (c *rangeCall) endAcknowledged(token uint64, err error) {
	if c.end(token, err) {
		c.space.node.core.AcknowledgeEnd(c.number)
	}
}

// end ends the call. It returns false if the call had ended before.
func (c *rangeCall) end(token uint64, err error) bool {
	n := c.space.node
	if n.ranges[c.number] != c {
		return false
	}
	delete(n.ranges, c.number)
	if err == nil && c.space.core.IsWithdrawing() { // the range is about to move to another node
		token, err = 0, ErrNoLockspace
	}
	c.token, c.err = token, err
	if c.entry != nil && err == nil {
		c.token = max(token, n.core.Pipe.LostTokens) // see claim.raiseToken
		c.space.book.Applied(c.entry)
	}
	if c.isAbandoned() {
		c.settle()
	}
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
func (ls *Lockspace) endCallsBefore(r *stream.Request, matching func(*rangeCall) bool) {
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
		_, err = ls.askForRanges(ctx, msg, gulmv1.Outcome_OUTCOME_UNLOCKED, func(f *file) { f.closeOwner(owner) }, func(r *stream.Request) {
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

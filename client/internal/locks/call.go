package locks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/internal/live"
	"lock_gulmd/client/internal/lockstate"
	"lock_gulmd/client/internal/stream"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// call connects a LOCK or CONVERT request with its caller, from when it is queued until it is granted, refused or
// withdrawn. Its state is in the lock's lockstate.Lock.
type call struct {
	op   gulmv1.Op
	mode Mode
	// from and wasDemoted are the caller's mode and the lock's demotion before the call.
	wasDemoted bool
	from       Mode
	// passesOn: OnResult gets the result, and with tellsWait also ErrWaits.
	passesOn, tellsWait bool
	flags               Flag
	// sharesPlace: see places.go.
	sharesPlace bool
	// abandoned: its caller gets no result. Unlike the lock's state it outlasts the call.
	abandoned bool
	req       *stream.Request
	// unwanted is closed when the context of a caller that blocks has ended.
	unwanted <-chan struct{}
	// ended is closed at the end; err is set before.
	ended chan struct{}
	err   error
}

func newCall(op gulmv1.Op, mode Mode) *call {
	return &call{op: op, mode: mode, ended: make(chan struct{})}
}

// isLock reports whether the call is for a new lock, and not for a conversion.
func (c *call) isLock() bool { return c.op == gulmv1.Op_OP_LOCK }

// Request sends a LOCK or CONVERT request, and waits until it is granted or refused, or ctx
// ends.
func (l *Lock) Request(ctx context.Context, op gulmv1.Op, mode Mode, ask Terms) error {
	ctx, cancel := ask.Limit(ctx)
	defer cancel()
	c, err := l.begin(ctx, op, mode, ask)
	if err != nil {
		return err
	}
	return l.awaitCall(ctx, c)
}

// begin queues a LOCK or CONVERT request. It waits only if too many requests are without an answer, and
// for the withdrawal of an earlier request for the lock.
func (l *Lock) begin(ctx context.Context, op gulmv1.Op, mode Mode, ask Terms) (*call, error) {
	if !mode.Valid() {
		return nil, gulmerr.New(gulmerr.ErrInvalid, "%v is not a mode", mode)
	}
	if c := l.space.cache; c.writesBack() && op == gulmv1.Op_OP_CONVERT { // only once: startCall may wait for that OnGiveBack
		l.space.table.core.Mu.Lock()
		c.owe(l.Claim)
		l.space.table.core.Mu.Unlock()
	}
	for {
		c, busy, err := l.startCall(ctx, op, mode, ask)
		if c != nil || err != nil {
			return c, err
		}
		select {
		case <-busy:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// startCall queues a LOCK or CONVERT request. While an abandoned one is being withdrawn, or OnGiveBack comes first, it
// returns nil and what is closed when that has ended.
func (l *Lock) startCall(ctx context.Context, op gulmv1.Op, mode Mode, ask Terms) (c *call, busy <-chan struct{}, err error) {
	t := l.space.table
	slot, err := t.core.TakeSlot(ctx)
	if err != nil {
		return nil, nil, err
	}
	defer slot.ReleaseUnused()
	c = newCall(op, mode)
	if c.passesOn, c.tellsWait = ask.PassesOn, ask.TellsWait; !c.passesOn {
		c.unwanted = ctx.Done()
	}
	t.core.Mu.Lock()
	defer t.core.Mu.Unlock()

	if busy, err := l.checkReady(c.isLock()); busy != nil || err != nil {
		return nil, busy, err
	}
	if err := ask.check(op, mode); err != nil && !l.isKernels() {
		return nil, nil, err
	}
	if l.rules != nil {
		l.rules.Request()
	}
	ask.Flags |= l.valueFlag(mode, ask.Flags)
	input := lockstate.Ask{Mode: mode, Write: lockstate.Write{Flags: uint32(ask.Flags)}}
	if l.in != nil {
		if busy = l.space.cache.prepareConversion(l.Claim, c, &input); busy != nil {
			return nil, busy, nil
		}
		l.final = l.final || ask.Flags&^NoQueue != 0 || ask.Owner != 0
		l.owner, l.persistent = cmp.Or(ask.Owner, l.owner), ask.Flags&Persistent
		ask.Flags = Flag(input.Flags)
	}
	c.flags, c.from, c.wasDemoted = ask.Flags, l.state.Used(), l.state.Demoted()
	msg := &gulmv1.Request{Op: op}
	if err := ask.Write(msg); err != nil {
		return nil, nil, err
	}
	if c.isLock() {
		l.add()
		msg.Lockspace, msg.Name = l.space.core.Number(), []byte(l.name)
		msg.Announce = t.announce(l.space.name, l.name, mode)
		if l.entersCache(ask) {
			l.space.cache.begin(l.Claim, ask)
		}
		c.sharesPlace = l.sharesPlace(ask)
	} else {
		if input.Write, err = l.toWrite(ask.Flags, mode); err != nil {
			return nil, nil, err
		}
		c.flags = Flag(input.Flags)
		msg.Flags = msg.GetFlags()&^uint32(unlockFlags) | input.Flags
	}
	msg.Lock, msg.Mode, msg.Value = l.number, gulmv1.Mode(l.state.Begin(input)), input.Value

	if ask.Flags&Persistent != 0 {
		t.usesPersistent = true
	}
	c.req = &stream.Request{Msg: msg, Of: l.Claim, Droppable: !c.passesOn, HasSlot: slot.Use(), Done: l.handleReply}
	l.call = c
	t.core.Pipe.Push(c.req)
	return c, nil, nil
}

// checkReady returns nothing if a call can start now, what to wait for if an abandoned one is
// being withdrawn, or why the call cannot start.
func (l *Lock) checkReady(isLock bool) (busy <-chan struct{}, err error) {
	switch {
	case l.space.table.core.Cause() != nil:
		return nil, l.space.table.core.Cause()
	case l.space.table.drained:
		return nil, live.ErrClosed
	case isLock && !l.space.core.IsJoined():
		return nil, gulmerr.ErrNoLockspace
	case !isLock && (!l.IsHeld() || l.isKept()):
		return nil, gulmerr.ErrNotHeld
	case l.space.core.LeaseError() != nil:
		return nil, core.ErrLeaseExpired
	}

	other := l // whose call must have ended
	if isLock {
		if l.rules == nil {
			return nil, nil
		}
		other = l.rules.Earlier()
	}
	if other == nil {
		return nil, nil
	}
	if l.call != nil {
		l.abandonUnwanted()
	}
	switch {
	case other.call != nil && other.call.abandoned:
		return other.call.ended, nil
	case other.call != nil || isLock:
		return nil, gulmerr.ErrBusy
	}
	return nil, nil
}

// add gives a new lock its number and puts it into the tables of the node.
func (l *Lock) add() {
	t := l.space.table
	if l.number == 0 {
		l.number = t.core.Numbers.Next()
	}
	t.claims[l.number] = l.Claim
	l.space.locks++
	if l.rules != nil {
		l.rules.Add(l)
	}
}

// awaitCall waits for the end of a call, and withdraws it if ctx ends first.
func (l *Lock) awaitCall(ctx context.Context, c *call) error {
	var err error
	select {
	case <-c.ended:
		if err = c.err; c.abandoned { // see abandonUnwanted
			err = l.leaveCall(c, context.Cause(ctx))
		}
	case <-l.space.table.core.Leaving():
		err = l.leaveCall(c, live.ErrClosed)
	case <-ctx.Done():
		err = l.leaveCall(c, context.Cause(ctx))
	}
	if err != nil {
		return err
	}

	// If this process was stopped, the grant may be older than the failure of the node. It
	// counts once a master has confirmed that the incarnation is alive.
	err = l.space.core.AwaitValid(ctx)
	switch {
	case err == nil:
	case c.isLock():
		l.GiveUp()
	default:
		return l.withhold(c, err)
	}
	return err
}

// withhold is for a conversion that was granted, but fails for its caller with err.
func (l *Lock) withhold(c *call, err error) error {
	t := l.space.table
	t.core.Mu.Lock()
	defer t.core.Mu.Unlock()
	if l.isKept() {
		return err
	}
	l.state.Withhold(c.from, c.wasDemoted)
	l.publish()
	return l.withDemotion(err)
}

// GiveUp releases a lock that was granted for a call that fails. Every failure path uses it instead of Unlock, which would also release
// an inherited lock. The channel is closed when the servers have answered.
func (l *Lock) GiveUp() <-chan struct{} {
	t := l.space.table
	t.core.Mu.Lock()
	defer t.core.Mu.Unlock()
	if t.core.Cause() != nil || !l.IsHeld() || l.call != nil || l.isKept() {
		gone := make(chan struct{})
		close(gone)
		return gone
	}
	l.space.locks--
	l.space.abandoned++
	return l.releaseUnused()
}

// releaseUnused releases a lock that no caller has ever had. One that an earlier process has left to this node
// stays with the node. The channel is closed when the servers have answered.
func (l *Claim) releaseUnused() <-chan struct{} {
	answered := make(chan struct{})
	l.release(AdoptOrphan, nil, func(*gulmv1.Reply, error) {
		l.space.removeAbandoned()
		close(answered)
	})
	return answered
}

// awaitVerdict withdraws a queued conversion that may have cost the lock its mode, and waits briefly for the answer. Few have, but without the answer
// the lock counts as demoted, which ends the work under its context.
func (l *Claim) awaitVerdict(c *call) {
	t := l.space.table
	t.core.Mu.Lock()
	mayBeDemoted := l.call == c && l.state.Queued() && l.state.Relied() != l.state.Used()
	if mayBeDemoted {
		l.withdraw()
	}
	t.core.Mu.Unlock()
	if mayBeDemoted {
		select {
		case <-c.ended:
		case <-time.After(core.VerdictLimit):
		}
	}
}

// leaveCall is for a caller that stops waiting. It returns the call's result, which is why unless the call has ended by itself.
func (l *Claim) leaveCall(c *call, why error) error {
	l.awaitVerdict(c)
	t := l.space.table
	t.core.Mu.Lock()
	defer t.core.Mu.Unlock()
	if l.call == c {
		l.abandon()
		l.publish()
	}
	if c.abandoned || errors.Is(c.err, gulmerr.ErrCanceled) {
		return l.withDemotion(why)
	}
	return c.err
}

// abandonUnwanted abandons the call if its context has ended, so that what follows a cancel does not depend on when that caller wakes up.
func (l *Claim) abandonUnwanted() {
	if core.IsClosed(l.call.unwanted) {
		l.abandon()
	}
}

// abandon starts to withdraw the call, whose caller gets no result.
func (l *Claim) abandon() {
	c := l.call
	if c.abandoned {
		return
	}
	l.passPlace(c)
	c.abandoned = true
	if c.isLock() {
		l.space.locks--
		l.space.abandoned++
	}
	l.follow(l.state.Abandon(l.retract()), nil)
}

// withdraw cancels the call: it fails with ErrCanceled unless it is granted before.
func (l *Claim) withdraw() { l.follow(l.state.Cancel(l.retract()), nil) }

// retract takes the call's request back if the servers cannot know it.
func (l *Claim) retract() bool {
	return l.state.MayRetract() && l.space.table.core.Pipe.RemoveUnsent(l.call.req)
}

func (l *Claim) cancelRequest() *stream.Request {
	return &stream.Request{
		Msg:  &gulmv1.Request{Op: gulmv1.Op_OP_CANCEL, Lock: l.number},
		Of:   l,
		Done: func(reply *gulmv1.Reply, _ error) { l.follow(l.state.CancelReply(reply), nil) },
	}
}

// handleReply takes the reply to the call's request.
func (l *Claim) handleReply(reply *gulmv1.Reply, err error) {
	if reply.GetOutcome() == gulmv1.Outcome_OUTCOME_GRANTED && l.declines(reply) {
		return
	}
	out := l.state.Reply(reply)
	switch {
	case out.Result == lockstate.Failed:
		err = core.CheckOutcome(reply, err, gulmv1.Outcome_OUTCOME_GRANTED)
	case out.Result == lockstate.Granted && l.call.flags&DelegateInodes != 0:
		l.readInodeTerms(reply)
	}
	l.raiseToken(out)
	l.follow(out, err)
}

// handleEvent takes an event of the lock.
func (l *Claim) handleEvent(e *gulmv1.Event) {
	if e.GetKind() == gulmv1.EventKind_EVENT_KIND_GRANTED && l.state.Queued() && l.declines(e) {
		return
	}
	if l.asksAgain(e) {
		return
	}
	switch out := l.state.Event(e); out.Result {
	case lockstate.Blocks:
		l.addBlocked(Mode(e.GetMode()))
	case lockstate.Failed:
		l.follow(out, core.DenialError(e))
	default:
		l.raiseToken(out)
		l.follow(out, nil)
	}
}

// follow does what the lock's state machine asks for. failure is the error for lockstate.Failed.
func (l *Claim) follow(out lockstate.Output, failure error) {
	t, c := l.space.table, l.call
	switch out.Send {
	case lockstate.SendCancel:
		t.core.Pipe.Push(l.cancelRequest())
	case lockstate.SendAcknowledge:
		t.core.AcknowledgeEnd(l.number)
	case lockstate.SendRelease:
		l.space.abandoned++ // the call counts until failCall, and this until its reply
		l.releaseUnused()
	}

	switch out.Result {
	case lockstate.Waits:
		l.enterQueue()
		if c.tellsWait {
			t.callbacks.push(callback{kind: resultCallback, lock: l.user(), err: ErrWaits})
		}
		l.warnOfForgotten()
	case lockstate.OldToken:
		t.core.Log.Error("grant is ignored: its fencing token is not new", "lockspace", l.space.name, "resource", l.name)
	case lockstate.Granted:
		l.grantCall(c, out)
	case lockstate.Failed:
		l.failCall(c, failure)
	case lockstate.Canceled:
		l.failCall(c, gulmerr.ErrCanceled)
	case lockstate.OtherMode:
		l.failCall(c, gulmerr.New(gulmerr.ErrBusy, "an earlier process has requested %v", l.mode()))
	}
}

// grantCall ends a call with success.
func (l *Claim) grantCall(c *call, out lockstate.Output) {
	if out.Read > 0 {
		l.space.valueLen = out.Read
		if l.rules != nil {
			l.rules.Read(&l.state)
		}
	}
	if l.in != nil {
		l.space.cache.granted(l, out.Surplus)
	}
	l.publish() // before endCall: the caller continues without the mutex
	l.endCall(c, nil)
	l.passBlocked()
}

// failCall ends a call without success. A new lock is gone, a converted one stays.
func (l *Claim) failCall(c *call, err error) {
	l.publish()
	l.endCall(c, l.withDemotion(err))
	if !c.isLock() {
		return
	}
	l.discard()
	if c.abandoned {
		l.space.removeAbandoned()
	} else {
		l.space.locks--
	}
}

// withDemotion adds ErrDemoted to the error of a conversion, if Valid reports it.
func (l *Claim) withDemotion(err error) error {
	if l.state.Demoted() {
		return fmt.Errorf("%w; %w", err, ErrDemoted)
	}
	return err
}

// endCall lets the caller return err.
func (l *Claim) endCall(c *call, err error) {
	l.leaveQueue(c)
	l.call = nil
	c.err = err
	close(c.ended)
	if c.passesOn {
		l.space.table.callbacks.push(callback{kind: resultCallback, lock: l.user(), op: c.op, err: err})
	}
}

package client

import (
	"context"

	"lock_gulmd/client/internal/order"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// call is a LOCK or CONVERT request from when it is queued until it is granted, refused or
// withdrawn.
type call struct {
	op   gulmv1.Op
	mode Mode
	// passesOn: OnResult gets the result, and with tellsWait also ErrWaits.
	passesOn, tellsWait bool
	flags               Flag
	req                 *request
	// queued: the servers have answered that the request waits.
	queued bool
	// sharesPlace: see places.go.
	sharesPlace bool
	// leavesSurplus: only the caller's mode changes, and the request is for the mode that the servers have; see prepareConversion.
	leavesSurplus bool
	// valueStatus is what the grant cannot tell of the value block; see askValueStatus.
	valueStatus Status
	// abandoned: its caller has returned, and the request is being withdrawn.
	abandoned bool
	// canceledLate: its CANCEL has found nothing to withdraw, so the event with the result is on its way.
	canceledLate bool
	// formerMode is what an earlier process may have requested instead of mode, NL for nothing else; see Recall.
	formerMode Mode
	// hopeless gets an error if the request could only wait for a lock that this process has forgotten.
	hopeless chan error
	// ended is closed at the end; err is set before.
	ended chan struct{}
	err   error
}

func newCall(op gulmv1.Op, mode Mode) *call {
	return &call{op: op, mode: mode, ended: make(chan struct{}), hopeless: make(chan error, 1)}
}

// isLock reports whether the call is for a new lock, and not for a conversion.
func (c *call) isLock() bool { return c.op == gulmv1.Op_OP_LOCK }

// weakestResult returns the mode that a lock in mode held has at least, however the conversion
// ends.
func (c *call) weakestResult(held Mode) Mode {
	if c.flags&DemoteOnDeadlock != 0 {
		return NL
	}
	weakest := meet(held, c.mode)
	if c.flags&OrShared != 0 || c.formerMode == PR {
		weakest = meet(weakest, PR)
	}
	if c.flags&OrDeferred != 0 || c.formerMode == CW {
		weakest = meet(weakest, CW)
	}
	return weakest
}

// request sends a LOCK or CONVERT request, and waits until it is granted or refused, or ctx
// ends.
func (l *Lock) request(ctx context.Context, op gulmv1.Op, mode Mode, ask terms) error {
	ctx, cancel := ask.limit(ctx)
	defer cancel()
	c, err := l.begin(ctx, op, mode, ask)
	if err != nil {
		return err
	}
	return l.awaitCall(ctx, c)
}

// begin queues a LOCK or CONVERT request. It waits only if too many requests are without an answer, and
// for the withdrawal of an earlier request for the lock.
func (l *Lock) begin(ctx context.Context, op gulmv1.Op, mode Mode, ask terms) (*call, error) {
	if !mode.valid() {
		return nil, gulmerr.New(ErrInvalid, "%v is not a mode", mode)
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
func (l *Lock) startCall(ctx context.Context, op gulmv1.Op, mode Mode, ask terms) (c *call, busy <-chan struct{}, err error) {
	n := l.space.node
	slot, err := n.takeSlot(ctx)
	if err != nil {
		return nil, nil, err
	}
	defer slot.releaseUnused()
	n.mu.Lock()
	defer n.mu.Unlock()

	c = newCall(op, mode)
	c.passesOn, c.tellsWait = ask.passesOn, ask.tellsWait
	if busy, err := l.checkReady(c); busy != nil || err != nil {
		return nil, busy, err
	}
	l.noteGulmHold()
	ask.flags |= l.gulmValueFlag(mode)
	c.flags = ask.flags
	if l.in != nil {
		if mode, busy = l.space.cache.prepareConversion(l.claim, c); busy != nil {
			return nil, busy, nil
		}
		l.final = l.final || ask.flags&^noQueue != 0 || ask.owner != 0
		ask.flags = c.flags
	}
	msg := &gulmv1.Request{Op: op, Mode: gulmv1.Mode(mode)}
	if err := ask.write(msg); err != nil {
		return nil, nil, err
	}
	if c.isLock() {
		l.add()
		msg.Lockspace, msg.Name = l.space.number, []byte(l.name)
		if ask.flags&cached != 0 && l.file == nil && !c.passesOn {
			l.space.cache.begin(l.claim)
		}
		c.sharesPlace = l.sharesPlace(ask)
	} else if msg.Value, err = l.valueToSend(ask.flags); err != nil {
		return nil, nil, err
	}
	msg.Lock = l.number

	c.req = &request{msg: msg, of: l.claim, droppable: !c.passesOn, hasSlot: slot.use()}
	c.req.done = func(reply *gulmv1.Reply, err error) { l.handleReply(c, reply, err) }
	l.call = c
	n.pipe.push(c.req)
	return c, nil, nil
}

// checkReady returns nothing if a call can start now, what to wait for if an abandoned one is
// being withdrawn, or why the call cannot start.
func (l *Lock) checkReady(c *call) (busy <-chan struct{}, err error) {
	switch {
	case l.space.node.err != nil:
		return nil, l.space.node.err
	case c.isLock() && l.space.phase != spaceJoined:
		return nil, ErrNoLockspace
	case !c.isLock() && (l.phase != lockHeld || l.isKept()):
		return nil, ErrNotHeld
	}

	other := l // whose call must have ended
	if c.isLock() {
		other = l.space.gulm.lockOf(l.holder)
	}
	switch {
	case other == nil:
		return nil, nil
	case other.call != nil && other.call.abandoned:
		return other.call.ended, nil
	case other.call != nil || c.isLock():
		return nil, ErrBusy
	}
	return nil, nil
}

// add gives a new lock its number and puts it into the tables of the node.
func (l *Lock) add() {
	n := l.space.node
	if l.number == 0 {
		n.lastLock++
		l.number = n.lastLock
	}
	n.locks[l.number] = l.claim
	l.space.locks++
	if l.holder != nil {
		l.space.gulm.locks[*l.holder] = l
	}
}

// awaitCall waits for the end of a call, and withdraws it if ctx ends first.
func (l *Lock) awaitCall(ctx context.Context, c *call) error {
	var givenUp error
	select {
	case <-c.ended:
	case givenUp = <-c.hopeless:
	case <-l.space.node.leaving:
		givenUp = ErrClosed
	case <-ctx.Done():
		givenUp = context.Cause(ctx)
	}
	if givenUp != nil && l.abandonCall(c) {
		return givenUp
	}
	if c.err != nil {
		return c.err
	}

	// If this process was stopped, the grant may be older than the failure of the node. It
	// counts once a master has confirmed that the incarnation is alive.
	err := l.space.node.live.Wait(ctx)
	if err != nil && c.isLock() {
		l.giveUp()
	}
	return err
}

// giveUp releases a lock that was granted after its caller has stopped waiting.
func (l *Lock) giveUp() {
	n := l.space.node
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.err != nil || l.phase != lockHeld || l.call != nil || l.isKept() {
		return
	}
	l.space.locks--
	l.space.abandoned++
	l.releaseUnused()
}

// releaseUnused releases a lock that no caller has ever had. One that an earlier process has left to this node
// stays with the node.
func (l *claim) releaseUnused() {
	l.release(AdoptOrphan, nil, func(*gulmv1.Reply, error) { l.space.removeAbandoned() })
}

// abandonCall starts to withdraw a call whose caller returns. It returns false if the call has
// ended already.
func (l *claim) abandonCall(c *call) bool {
	n := l.space.node
	n.mu.Lock()
	defer n.mu.Unlock()
	if l.call != c {
		return false
	}

	l.passPlace(c)
	c.abandoned = true
	if c.isLock() {
		l.space.locks--
		l.space.abandoned++
	}
	l.withdraw(c)
	return true
}

// withdraw cancels a call: it fails with gulmerr.ErrCanceled unless it is granted before.
func (l *claim) withdraw(c *call) {
	n := l.space.node
	if !c.req.recalls && n.pipe.removeUnsent(c.req) {
		l.failCall(c, gulmerr.ErrCanceled)
		return
	}
	n.pipe.push(l.cancelRequest(c))
}

func (l *claim) cancelRequest(c *call) *request {
	return &request{
		msg:  &gulmv1.Request{Op: gulmv1.Op_OP_CANCEL, Lock: l.number},
		of:   l,
		done: func(reply *gulmv1.Reply, _ error) { l.handleCancelReply(c, reply) },
	}
}

// handleReply takes the reply to the call's request.
func (l *claim) handleReply(c *call, reply *gulmv1.Reply, err error) {
	if l.call != c {
		return // the lock is gone
	}
	if order.Waits(reply, c.req.recalls) {
		c.queued = true
		l.enterQueue()
		if c.tellsWait {
			l.space.node.callbacks.push(callback{lock: l.user(), result: &call{err: ErrWaits}})
		}
		if c.isLock() && l.waitsForForgotten(c.mode) {
			select {
			case c.hopeless <- errForgotten:
			default: // the caller is about to read the first one
			}
		}
		return // an event follows
	}
	if err = checkOutcome(reply, err, gulmv1.Outcome_OUTCOME_GRANTED); err != nil {
		l.failCall(c, err)
		return
	}
	l.grantCall(c, Mode(reply.GetMode()), reply.GetToken())
	if c.flags&DelegateInodes != 0 {
		l.readInodeTerms(reply)
	} else {
		l.readGrant(reply.GetStatus(), reply.GetValue())
	}
}

// handleCancelReply ends a call whose request the servers have withdrawn. After any other reply, the one to the request or an event
// ends it. That includes GRANTED, which only says that nothing waits: it is also the reply after a denied conversion, and it has neither
// the status nor the value block of a grant.
func (l *claim) handleCancelReply(c *call, reply *gulmv1.Reply) {
	if l.call != c {
		return
	}
	if reply.GetOutcome() != gulmv1.Outcome_OUTCOME_CANCELLED {
		c.canceledLate = true
		return
	}
	if !c.isLock() {
		l.setRemainingMode(Mode(reply.GetMode()))
	}
	l.failCall(c, gulmerr.ErrCanceled)
}

// handleEvent takes an event of the lock. A grant or denial ends the present call if, and only if, that is queued. Otherwise it
// is about an earlier request, or describes the lock to a new stream, and changes nothing.
func (l *claim) handleEvent(e *gulmv1.Event) {
	c, mode := l.call, Mode(e.GetMode())
	switch kind := e.GetKind(); {
	case c != nil && c.isLock() && !c.queued: // it is about an earlier lock with this number; see WithNumber
	case kind == gulmv1.EventKind_EVENT_KIND_BLOCKING:
		l.addBlocked(mode)
	case c == nil || !c.queued:
	case kind == gulmv1.EventKind_EVENT_KIND_GRANTED:
		l.handleGrant(c, e)
	case kind != gulmv1.EventKind_EVENT_KIND_DENIED:
	case c.isLock():
		l.failCall(c, denialError(e))
		l.space.node.acknowledgeEnd(l.number)
	default:
		l.setRemainingMode(mode)
		l.failCall(c, denialError(e))
	}
}

// handleGrant ends a queued call.
func (l *claim) handleGrant(c *call, e *gulmv1.Event) {
	mode, value := Mode(e.GetMode()), e.GetValue()
	switch {
	case e.GetToken() <= l.token: // no server that keeps the protocol sends this
		l.space.node.log.Error("grant is ignored: its fencing token is not new", "lockspace", l.space.name, "resource", l.name)
		return
	case c.req.recalls && !c.wants(mode):
		l.mode, l.token = mode, e.GetToken()
		l.failCall(c, gulmerr.New(ErrBusy, "an earlier process has requested %v", mode))
		return
	case mode < l.mode && Status(e.GetStatus())&Demoted == 0:
		value = nil // such a grant reads no block, but its repetition has one
	}
	l.grantCall(c, mode, e.GetToken())
	l.readGrant(e.GetStatus(), value)
}

// acknowledgeEnd lets the servers forget how a queued request ended.
func (n *Node) acknowledgeEnd(number uint64) {
	n.pipe.push(&request{droppable: true, msg: &gulmv1.Request{Op: gulmv1.Op_OP_UNLOCK, Lock: number}})
}

// setRemainingMode sets the mode that a failed conversion has left.
func (l *claim) setRemainingMode(mode Mode) {
	if mode != l.mode {
		l.mode = mode
		l.status |= Demoted
	}
}

// grantCall ends a call with success. A new lock whose call was abandoned is unlocked again.
func (l *claim) grantCall(c *call, mode Mode, token uint64) {
	l.storeWritten(c, mode)
	l.mode, l.token, l.phase, l.status = mode, token, lockHeld, 0
	if c.isLock() {
		l.lockedBy = c.req.msg.GetSeq()
	}
	if l.in != nil {
		l.space.cache.granted(l, c)
	}
	l.user().held.Store(true) // before endCall: the caller continues without the node's lock
	l.endCall(c, nil)

	if c.abandoned && c.isLock() {
		l.releaseUnused()
		return
	}
	l.passBlocked()
}

// failCall ends a call without success. A new lock is gone, a converted one stays.
func (l *claim) failCall(c *call, err error) {
	l.endCall(c, err)
	if !c.isLock() {
		return
	}
	l.remove()
	if c.abandoned {
		l.space.removeAbandoned()
	} else {
		l.space.locks--
	}
}

// endCall lets the caller return err.
func (l *claim) endCall(c *call, err error) {
	l.leaveQueue(c)
	l.call = nil
	c.err = err
	close(c.ended)
	if c.passesOn {
		l.space.node.callbacks.push(callback{lock: l.user(), result: c})
	}
}

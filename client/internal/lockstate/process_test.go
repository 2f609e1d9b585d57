package lockstate

import (
	"slices"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/servertest"
)

// process is the client of the search: the product's Lock and Stream, a list of requests, and what the application was told.
type process struct {
	scalars
	stream Stream
	// window has the unanswered requests. The first has the number confirmed+1.
	window []pending
}

type scalars struct {
	lock Lock
	// sent is the greatest request that a stream has carried, and seen the greatest log index.
	confirmed, sent, seen uint64

	// asked is the application's newest call, and blocked says that it waits for the result.
	asked   request
	blocked bool
	// told is the mode of its last successful call.
	told Mode
	// interrupted: the servers have held less at some time since.
	interrupted bool
	// expects is the value that its last successful call has read or written, if knows.
	expects byte
	knows   bool
	// from is the mode in which it made the call, and token its greatest token.
	from  Mode
	token uint64
	// inexact: after Recall or the cache's Lower, the servers may have a stronger mode or a newer token.
	inexact bool
	// calledBack: this process has had a blocking callback for the lock.
	calledBack bool
	// wrong describes a result that must not be.
	wrong string
}

// route is the input for which a reply is.
type route uint8

const (
	toNothing route = iota
	toReply
	toCancelReply
	toConfirm
	toRelease // the number is in use until then
)

type pending struct {
	request
	route route
}

func (p *process) clone() *process {
	c := &process{scalars: p.scalars, stream: p.stream.Clone(), window: slices.Clone(p.window)}
	if b := p.lock.block; b != nil {
		c.lock.block = new(*b)
	}
	return c
}

func (p *process) sum() uint64 {
	s := p.scalars
	h := sum(p.stream)
	if s.lock.block != nil {
		h, s.lock.block = addWord(h, sum(*s.lock.block)), nil
	}
	for _, r := range p.window {
		h = addWord(h, shallowSum(r))
	}
	return addWord(h, shallowSum(s))
}

func (p *process) push(op servertest.StateOp, mode Mode, w Write, to route) *pending {
	p.window = append(p.window, pending{request: request{op, mode, servertest.LockFlags(w.Flags), firstByte(w.Value)}, route: to})
	return &p.window[len(p.window)-1]
}

func (p *process) send() { p.sent = p.confirmed + uint64(len(p.window)) }

// mayLock reports whether the number is free.
func (p *process) mayLock() bool {
	return p.lock.Phase() == Gone && !slices.ContainsFunc(p.window, func(r pending) bool { return r.route == toRelease })
}

// forget follows the end of a lock. In the product its replies go to a Lock that is Gone, and the next one has its own.
func (p *process) forget() {
	p.scalars = scalars{confirmed: p.confirmed, sent: p.sent, seen: p.seen, token: p.token, wrong: p.wrong}
	p.lock.End()
	for i := range p.window {
		p.window[i].route = toNothing
	}
}

// toWrite sets a value that differs from the present one, if the request may write.
func (p *process) toWrite(flags servertest.LockFlags) Write {
	if flags&servertest.LockValBlk != 0 && p.lock.Used() >= PW {
		p.lock.SetValue([]byte{firstByte(p.lock.Value()) + 1})
	}
	return p.lock.ToWrite(uint32(flags))
}

func (p *process) begin(r request) {
	if r.op == servertest.StateOpLock {
		p.lock = Lock{}
	}
	w := p.toWrite(r.flags)
	p.from, p.blocked = p.lock.Used(), true
	p.asked = p.push(r.op, p.lock.Begin(Ask{Mode: r.mode, Write: w}), w, toReply).request
}

// retract drops the call's request, which is the last one, if no stream has carried it.
func (p *process) retract() bool {
	if !p.lock.MayRetract() || p.confirmed+uint64(len(p.window)) <= p.sent {
		return false
	}
	p.window = p.window[:len(p.window)-1]
	return true
}

func (p *process) cancel() { p.follow(p.lock.Cancel(p.retract())) }

func (p *process) abandon() {
	p.blocked = false
	p.follow(p.lock.Abandon(p.retract()))
}

func (p *process) weaken(r request) {
	w, _ := p.lock.Weaken(r.mode, p.toWrite(r.flags))
	p.lock.Lower(r.mode)
	p.push(servertest.StateOpConvert, r.mode, w, toConfirm)
	if p.told, p.interrupted = r.mode, false; w.Stores() {
		p.expects, p.knows = firstByte(w.Value), true
	}
}

func (p *process) unlock(flags servertest.LockFlags) {
	writes := flags&servertest.LockValBlk != 0 && p.lock.Relied() >= PW
	w := p.lock.Unlock(p.toWrite(flags))
	if writes != (w.Stores() && len(w.Value) > 0) {
		p.wrong = "an unlock drops a writer's value, or stores that of a lock which may have lost its mode"
	}
	p.push(servertest.StateOpUnlock, NL, w, toNothing)
	p.forget()
}

// passOn unlocks into the cache. The next caller takes a weaker mode, and the cache gives back the rest.
func (p *process) passOn(mode Mode) {
	p.lock.Unlock(Write{})
	p.lock.Keep()
	p.lock.Pass(mode)
	p.lock.Lower(mode)
	p.push(servertest.StateOpConvert, mode, Write{}, toNothing)
	p.told, p.interrupted, p.knows, p.inexact = mode, false, false, true
}

// restart replaces the process by one that knows only what the application can rely on, and with keepsWaiting what it has requested.
func (p *process) restart(r *replica, keepsWaiting bool) {
	phase, held, wanted := p.lock.Phase(), p.lock.Relied(), p.asked.mode
	*p = process{scalars: scalars{confirmed: r.applied, sent: r.applied}}
	if phase != Held { // KernelSpace.Release
		p.forget()
		p.push(servertest.StateOpCancel, NL, Write{}, toNothing)
		p.push(servertest.StateOpUnlock, NL, Write{Flags: uint32(servertest.LockValBlk | servertest.LockIvValBlk)}, toRelease)
		return
	}
	if !keepsWaiting {
		wanted = held
	}
	p.asked, p.blocked, p.told, p.inexact = request{mode: wanted}, true, held, true
	cancelFirst := p.lock.Recall(held, Ask{Mode: wanted})
	if r.settled && r.own.mode == held && wanted == held {
		p.follow(p.lock.Settled(r.own.token))
		return
	}
	if cancelFirst {
		p.push(servertest.StateOpCancel, NL, Write{}, toNothing)
	}
	p.push(servertest.StateOpConvert, wanted, Write{}, toReply)
}

func (p *process) follow(out Output) {
	switch out.Send {
	case SendCancel:
		p.push(servertest.StateOpCancel, NL, Write{}, toCancelReply)
	case SendAcknowledge, SendRelease:
		p.push(servertest.StateOpUnlock, NL, Write{}, toNothing)
	}
	switch out.Result {
	case Blocks:
		p.calledBack = true
	case OldToken:
		p.wrong = "an old grant reaches a queued call"
	case Granted:
		p.granted(out)
	}
	if !out.Result.Ends() {
		return
	}
	if p.asked, p.from, p.blocked = (request{}), NL, false; p.lock.Phase() == Gone {
		p.forget()
	}
}

func (p *process) granted(out Output) {
	mode, flags := p.lock.Relied(), p.asked.flags
	switch {
	case mode != p.asked.mode && (mode != PR || flags&servertest.LockAltPR == 0) && (mode != CW || flags&servertest.LockAltCW == 0):
		p.wrong = "a call succeeds in a mode that it has not requested"
	case p.lock.Token() <= p.token:
		p.wrong = "a grant has no new token"
	case p.blocked && p.lock.Demoted():
		p.wrong = "the lock counts as demoted after a successful call"
	}
	if p.token = p.lock.Token(); p.blocked {
		p.told, p.interrupted = mode, false
	}
	switch {
	case flags&servertest.LockValBlk == 0:
		p.knows = false
	case p.from == EX:
		p.expects, p.knows = p.asked.value, true
	case mode >= p.from && out.Read == 0:
		p.wrong = "a grant lacks its value block"
	case mode >= p.from:
		p.expects, p.knows = firstByte(p.lock.Value()), true
	}
}

// The methods of Receiver.

func (p *process) Confirmed() uint64            { return p.confirmed }
func (p *process) Unplaced()                    {}
func (p *process) Journal(*gulmv1.JournalEvent) {}
func (p *process) View(*gulmv1.ViewEvent)       {}
func (p *process) Index(index uint64)           { p.seen = index }

func (p *process) Reply(r *gulmv1.Reply) {
	if r.GetSeq() > p.confirmed+1 {
		p.wrong = "a reply overtakes another"
	}
	if r.GetSeq() != p.confirmed+1 {
		return
	}
	to := p.window[0].route
	p.window, p.confirmed = p.window[1:], r.GetSeq()
	switch to {
	case toReply:
		p.follow(p.lock.Reply(r))
	case toCancelReply:
		p.follow(p.lock.CancelReply(r))
	case toConfirm:
		p.lock.Confirm(r.GetToken())
	}
}

func (p *process) Event(e *gulmv1.Event) {
	if p.lock.Phase() == Gone && e.GetKind() == gulmv1.EventKind_EVENT_KIND_DENIED && e.GetToken() == 0 {
		p.follow(Output{Send: SendAcknowledge}) // as the node does for a number that it does not know
	}
	p.follow(p.lock.Event(e))
}

package lockstate

import (
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/servertest"
)

// world is one state of the search. A move changes a copy, and replaces what that points to.
type world struct {
	process    *process
	processSum uint64
	replica    *replica
	// outbox is nil without a stream. filled says that it has something to take.
	outbox *outbox
	filled bool
	wire   *wire
	// next is the request that the master reads next from the stream. Those up to stray may still come from an earlier stream.
	next, stray uint64
	left        bounds
}

// move is a step of the application, the rival, the servers or the network.
type move struct {
	kind moveKind
	request
}

type moveKind string

const (
	calls     moveKind = "application calls"
	cancels   moveKind = "application cancels"
	abandons  moveKind = "context ends"
	weakens   moveKind = "application weakens:"
	unlocks   moveKind = "application unlocks"
	passesOn  moveKind = "cache passes the lock on:"
	rivals    moveKind = "rival:"
	timesOut  moveKind = "request times out"
	commitOne moveKind = "servers apply the next request"
	commitAll moveKind = "servers apply all requests in one entry"
	commitOld moveKind = "servers apply a request from the broken stream"
	receives  moveKind = "client receives"
	attaches  moveKind = "client attaches"
	breaks    moveKind = "stream breaks"
	failsOver moveKind = "master fails over"
	restarts  moveKind = "daemon restarts"
	recalls   moveKind = "daemon restarts and recalls the conversion"
)

// progress appends the moves that happen by themselves.
func (w *world) progress(moves []move) []move {
	if w.replica.applied < w.stray {
		moves = append(moves, move{kind: commitOld})
	}
	if w.outbox == nil {
		return append(moves, move{kind: attaches})
	}
	if w.wire != nil || w.filled {
		moves = append(moves, move{kind: receives})
	}
	if w.next <= w.process.sent {
		moves = append(moves, move{kind: commitOne})
	}
	if w.next < w.process.sent {
		moves = append(moves, move{kind: commitAll})
	}
	return moves
}

// choices appends the moves that need not happen.
func (w *world) choices(s *scenario, moves []move) []move {
	offer := func(possible bool, kind moveKind, r request) {
		if possible {
			moves = append(moves, move{kind, r})
		}
	}
	p, l, rival := w.process, &w.process.lock, w.replica.rival
	held := l.Phase() == Held
	if w.left.calls > 0 {
		for _, mode := range s.modes {
			changes := held && !l.Calling() && mode != l.Used()
			offer(p.mayLock() && mode != NL, calls, request{op: servertest.StateOpLock, mode: mode, flags: s.flags &^ servertest.LockConvDeadlk})
			offer(changes, calls, request{op: servertest.StateOpConvert, mode: mode, flags: s.flags})
			offer(changes && Covers(l.Used(), mode), weakens, request{op: servertest.StateOpConvert, mode: mode, flags: s.flags & servertest.LockValBlk})
			offer(changes && Covers(l.Used(), mode) && s.cache, passesOn, request{op: servertest.StateOpConvert, mode: mode})
		}
		offer(p.blocked && l.call.cancel == idle, cancels, request{})
		offer(p.blocked && !l.call.recalls, abandons, request{})
		offer(held && !p.blocked, unlocks, request{flags: s.flags & servertest.LockValBlk})
	}
	if w.left.rivals > 0 {
		for _, r := range s.rival {
			offer(rival.exists != (r.op == servertest.StateOpLock) && (r.op != servertest.StateOpConvert || !rival.waits && rival.mode != r.mode), rivals, r)
		}
	}
	offer(w.replica.own.waits, timesOut, request{})
	if w.left.faults > 0 {
		for _, kind := range s.kinds {
			offer((kind != breaks || w.outbox != nil) && (kind != recalls || held && p.blocked && !Covers(l.Relied(), p.asked.mode)), kind, request{})
		}
	}
	return moves
}

// do makes a move.
func (w *world) do(v *servers, m move) {
	switch m.kind {
	case rivals:
		w.left.rivals--
		e := entry{kind: rivalRequest}
		e.requests[0] = m.request
		w.commit(v, e)
	case timesOut:
		w.commit(v, entry{kind: timeout})
	case commitOne:
		w.next = w.commitRequests(v, w.next, w.next)
	case commitAll:
		w.next = w.commitRequests(v, w.next, w.process.sent)
	case commitOld:
		w.commitRequests(v, w.replica.applied+1, w.replica.applied+1)
	default:
		w.process = w.process.clone()
		w.doInProcess(v, m)
		if w.outbox != nil {
			w.process.send()
			w.next = max(w.next, w.process.confirmed+1)
		}
		w.processSum = w.process.sum()
	}
	if !w.process.interrupted && !Covers(w.replica.own.mode, w.process.told) {
		w.process = w.process.clone()
		w.process.interrupted = true
		w.processSum = w.process.sum()
	}
	if w.stray <= w.replica.applied {
		w.stray = 0
	}
}

func (w *world) doInProcess(v *servers, m move) {
	switch p := w.process; m.kind {
	case receives:
		// Taking earlier than this adds no case: the client's step could come before those of the servers in between.
		if w.wire == nil {
			w.wire, w.outbox, w.filled = v.take(w.outbox), v.open(w.outbox.index(), nil), false
		}
		message := w.wire.message
		w.wire = w.wire.rest
		p.stream.Handle(message, p)
	case attaches:
		var missed []servertest.LockEvent
		if p.seen < w.replica.changedAt {
			missed = w.replica.changed
		}
		w.attach(v, missed)
	case breaks:
		w.left.faults--
		w.cut()
	case failsOver:
		w.replace(v, newTerm)
	case restarts, recalls:
		w.replace(v, takeover)
		p.restart(w.replica, m.kind == recalls)
		w.attach(v, w.replica.inherited)
	default:
		w.left.calls--
		p.call(m)
	}
}

func (p *process) call(m move) {
	switch m.kind {
	case calls:
		p.begin(m.request)
	case cancels:
		p.cancel()
	case abandons:
		p.abandon()
	case weakens:
		p.weaken(m.request)
	case unlocks:
		p.unlock(m.flags)
	case passesOn:
		p.passOn(m.mode)
	}
}

// commitRequests applies some requests of the window in one entry, and returns the number after them.
func (w *world) commitRequests(v *servers, first, last uint64) uint64 {
	p, e := w.process, entry{first: first}
	for i, r := range p.window[first-p.confirmed-1 : last-p.confirmed] {
		e.requests[i] = r.request
	}
	w.commit(v, e)
	return last + 1
}

func (w *world) commit(v *servers, e entry) {
	c := v.commit(w.replica, e)
	if w.replica = c.to; w.outbox != nil && c.applied != nil {
		w.outbox, w.filled = v.deliver(w.outbox, c.applied), true
	}
}

func (w *world) cut() {
	w.outbox, w.filled, w.wire, w.next, w.stray = nil, false, nil, 0, w.process.sent
	w.process.stream = Stream{}
}

// replace replaces the master or the process. No request of an earlier stream is applied after that.
func (w *world) replace(v *servers, kind entryKind) {
	w.left.faults--
	w.cut()
	w.stray = 0
	w.commit(v, entry{kind: kind})
}

func (w *world) attach(v *servers, missed []servertest.LockEvent) {
	w.outbox, w.filled = v.open(w.replica.index, missed), true
	w.process.stream = NewStream(&gulmv1.Attached{Applied: w.replica.applied}, w.process.sent)
}

// violation returns what must never be, or "".
func (w *world) violation() string {
	p, l, r := w.process, &w.process.lock, w.replica
	switch {
	case !Covers(r.own.mode, l.Relied()):
		return "the client relies on a mode that the servers do not hold"
	case !p.blocked && !l.Demoted() && p.interrupted:
		return "the lock is valid, but has lost the mode of the last successful call"
	case p.blocked && !l.Calling():
		return "a call has ended without a result"
	case p.knows && firstByte(l.Value()) != p.expects:
		return "the value is not what the lock has read or written"
	case p.knows && l.Relied() >= PR && len(p.window) == 0 && l.Status()&statusNotValid == 0 && (r.invalid || r.value != p.expects):
		return "the value counts as valid, but the servers have another"
	}
	return p.wrong
}

// violationAtRest returns what must not be when nothing happens by itself, or "". A call may wait then only if its request does, which
// a timeout or the rival can end.
func (w *world) violationAtRest() string {
	p, l, own := w.process, &w.process.lock, w.replica.own
	switch {
	case len(p.window) > 0:
		return "a request is never answered"
	case l.Calling() && (!own.waits || l.call.cancel != idle):
		return "a call never ends"
	case own.calledBack && !p.calledBack:
		return "a blocking callback is lost"
	case l.Calling():
	case own.waits:
		return "a call has ended, but its request waits"
	case own.exists != (l.Phase() == Held) || len(w.replica.unacknowledged) > 0:
		return "only one side has the lock"
	case own.exists && !p.inexact && (own.mode != l.Mode() || own.token != l.Token()):
		return "the servers have another mode or token"
	}
	return ""
}

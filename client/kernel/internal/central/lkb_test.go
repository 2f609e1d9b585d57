package central

import (
	"fmt"
	"slices"
	"time"

	"lock_gulmd/client"
)

// lkb is a lock of the kernel.
type lkb struct {
	*kernel
	id, remote         uint32
	pid, internal      uint32
	name               string
	queue              int8 // 0 until a new lock has a reply
	granted, requested client.Mode
	// held is the mode that the user of the lock was told. A recovery may forget granted.
	held   client.Mode
	flags  uint32
	value  []byte
	read   bool // the newest grant has read the value block
	status uint32
	deaf   bool // its user takes no blocking callbacks
	// hasValue: a request has had flagValue, so the kernel has a buffer. valueNumber is from the newest grant that has read into it.
	hasValue    bool
	valueNumber uint32
	// awaited is the message for whose reply the kernel waits. cancels and unlocks: it waits for that to another one, or has not sent that
	// yet. resend: a recovery sends the request again.
	awaited                  kind
	cancels, unlocks, resend bool
	// pending: the user waits for a result. ended: it has got the last one.
	pending, ended bool
	// madeUp: a recovery has queued the newest conversion. doubtful: a later one has canceled it.
	madeUp, doubtful bool
	// losesCancels: the test may lose its cancel with a daemon, so that no master can refuse it before a recovery completes it.
	losesCancels bool
	// calledBack: its user has had a blocking callback since the newest grant.
	calledBack bool
	// results gets what the user of the lock is told, wanted what others want.
	results chan int32
	wanted  chan client.Mode
}

const none = 0xff // the mode of a lock that was never granted

// result returns what the user of the lock is told next.
func (l *lkb) result() int32 {
	select {
	case r := <-l.results:
		return r
	case <-time.After(time.Minute):
		l.mu.Lock()
		defer l.mu.Unlock()
		l.t.Errorf("member %d waits for lock %d on %q: queue %d, %v, wants %v, flags %#x, reply to %d", l.node, l.id, l.name, l.queue, l.granted, l.requested,
			l.flags, l.awaited)
		return -1
	}
}

func (l *lkb) mode() client.Mode {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.held
}

// fill changes the buffer of the value block. A recovery may read it at any time.
func (l *lkb) fill(text string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.value = fmt.Appendf(nil, "%-*s", valueLen, text)
}

// enter locks mu when no recovery is under way.
func (k *kernel) enter() {
	k.mu.Lock()
	for k.stopped {
		k.changed.Wait()
	}
}

// enterIdle is enter for a call that the kernel rejects while the lock waits for a reply.
func (l *lkb) enterIdle() {
	for range 60_000 {
		if l.enter(); l.awaited == 0 && !l.cancels && !l.unlocks {
			return
		}
		l.mu.Unlock()
		time.Sleep(time.Millisecond)
	}
	l.mu.Lock()
	l.t.Errorf("member %d: lock %d on %q stays busy", l.node, l.id, l.name)
}

// lock requests a new lock.
func (k *kernel) lock(name string, mode client.Mode, flags uint32) *lkb {
	return k.lockFor(0, name, mode, flags)
}

// lockFor requests a new lock for a process, or for the kernel itself with 0.
func (k *kernel) lockFor(pid uint32, name string, mode client.Mode, flags uint32) *lkb {
	k.enter()
	defer k.mu.Unlock()
	id := uint32(1)
	for k.locks[id] != nil {
		id++ // Linux takes the lowest free one, too
	}
	l := &lkb{
		kernel: k, id: id, pid: pid, name: name, granted: none, held: none, requested: mode, flags: flags, value: make([]byte, valueLen),
		results: make(chan int32, 16), wanted: make(chan client.Mode, 64), deaf: name == "deaf", pending: true,
	}
	if pid != 0 {
		l.internal = isUserLock
	}
	k.locks[l.id] = l
	l.request([]kind{lookup, request}[id%2])
	return l
}

// convert requests another mode.
func (l *lkb) convert(mode client.Mode, flags uint32) {
	l.enterIdle()
	defer l.mu.Unlock()
	l.requested, l.flags, l.status, l.pending, l.madeUp = mode, flags, 0, true, false
	l.request(convert)
	if l.granted != none && mode < l.granted && !between(l.granted, mode) {
		l.awaited, l.granted, l.held, l.requested, l.read = 0, mode, mode, none, false
		l.complete(granted)
	}
}

func (l *lkb) unlock(flags uint32) {
	l.enterIdle()
	defer l.mu.Unlock()
	l.flags, l.pending = l.flags|flags, true
	l.request(unlock)
}

// cancel withdraws a request, if there is one.
func (l *lkb) cancel() {
	l.enter()
	defer l.mu.Unlock()
	switch {
	case l.ended || l.flags&flagCancel != 0 || l.cancels || l.unlocks || l.awaited == 0 && l.queue == isGranted:
	case l.awaited == request || l.awaited == lookup:
		l.cancels = true
	default:
		l.flags |= flagCancel
		l.request(cancel)
	}
}

// forceUnlock is what the exit of the user's process does. No user waits for its result.
func (l *lkb) forceUnlock() {
	l.enter()
	defer l.mu.Unlock()
	switch l.pending = false; {
	case l.ended:
	case l.awaited == request || l.awaited == lookup:
		l.unlocks = true
	default:
		l.flags |= flagForceUnlock | uint32(client.SpoilValue)
		l.request(unlock)
	}
}

// request sends a message, and waits for its reply beside any other one. The caller holds mu.
func (l *lkb) request(what kind) {
	switch {
	case l.awaited == 0 && !l.cancels:
		l.awaited = what
	case what == cancel:
		l.cancels = true
	default:
		l.unlocks = true
	}
	l.hasValue = l.hasValue || l.flags&flagValue != 0
	m := &message{
		kind: what, sent: l.id, received: l.remote, pid: l.pid, flags: l.flags, internal: l.internal, valueNumber: l.valueNumber,
		queue: l.queue, granted: int32(int8(l.granted)), requested: int32(int8(l.requested)), callbacks: l.callbacks(),
	}
	switch {
	case what == request || what == lookup:
		m.extra = []byte(l.name)
	case l.flags&flagValue != 0 && what != cancel:
		m.extra = l.value
	}
	l.send(aboutLock, m)
}

func (l *lkb) callbacks() uint32 {
	if l.deaf {
		return 1
	}
	return 1 | takesBlocking
}

// complete tells the user a result.
func (l *lkb) complete(result int32) {
	if l.pending {
		l.results <- result
	}
	l.pending = false
	if result == granted {
		l.calledBack = false
	}
}

// end tells the user the last result. The number is free unless a reply is missing.
func (l *lkb) end(result int32) {
	l.queue, l.granted, l.ended = 0, none, true
	l.complete(result)
	l.free()
}

func (l *lkb) free() {
	if l.ended && l.awaited == 0 && !l.cancels && !l.unlocks {
		delete(l.locks, l.id)
	}
}

// take takes a message of the master.
func (k *kernel) take(m *message) {
	l := k.locks[m.received]
	switch {
	case m.kind == cancel && l == nil:
		k.send(aboutLock, &message{kind: cancelReply, received: m.sent, result: noSuchLock})
	case m.kind == lookupReply:
		k.takeManager(m)
	case m.kind == purge:
		k.purged <- m.pid
	case l != nil:
		l.take(m)
	case m.kind != blocking:
		k.t.Errorf("message %d about lock %d, which the kernel does not have", m.kind, m.received)
	}
}

func (k *kernel) takeManager(m *message) {
	l := k.locks[m.sent]
	if l == nil || l.awaited != lookup || m.manager != Number {
		k.t.Errorf("member %d as the manager for lock %d, which has not asked for that", m.manager, m.sent)
		return
	}
	cancels, unlocks := l.cancels, l.unlocks
	switch l.awaited, l.resend, l.cancels, l.unlocks = 0, false, false, false; {
	case unlocks:
		l.end(unlocked)
	case cancels:
		l.end(canceled)
	default:
		l.request(request)
	}
}

func (l *lkb) take(m *message) {
	switch {
	case m.kind == blocking:
		l.takeBlocking(client.Mode(m.wanted))
	case m.kind == grant:
		if m.result != granted || l.queue != isWaiting && l.queue != isConverting {
			l.t.Errorf("%q: a grant with result %d in queue %d", l.name, m.result, l.queue)
		}
		l.grant(m) // Linux reads no result
	case l.isReply(m):
		l.takeReply(m)
		l.free()
	}
}

func (l *lkb) takeBlocking(wanted client.Mode) {
	if l.deaf {
		l.t.Errorf("%q: a callback that its user does not take", l.name)
	}
	if wanted == client.PW {
		l.t.Errorf("%q: PW is wanted, which GFS2 takes for a fault of the kernel", l.name)
	}
	l.calledBack = true
	select {
	case l.wanted <- wanted:
	default:
	}
}

// isReply reports whether the kernel acts on a reply, and ends the wait for it.
func (l *lkb) isReply(m *message) bool {
	isForced := l.flags&flagForceUnlock != 0
	switch {
	case m.kind == unlockReply && l.unlocks, m.kind == cancelReply && l.cancels:
		if l.awaited != 0 && !l.resend && l.granted != none { // Linux logs an error, and goes on
			l.t.Errorf("%q: reply %d before that to message %d", l.name, m.kind, l.awaited)
		}
		l.unlocks, l.cancels = l.unlocks && m.kind != unlockReply, l.cancels && m.kind != cancelReply
	case m.kind == cancelReply && l.awaited != cancel, m.kind == unlockReply && l.awaited == 0 && isForced:
		return false
	case m.kind != l.awaited+requestReply-request && (m.kind != requestReply || l.awaited != lookup):
		l.t.Errorf("%q: reply %d to message %d", l.name, m.kind, l.awaited)
		return false
	case m.kind == convertReply && m.result == granted:
		l.cancels = false
	}
	l.awaited, l.resend = 0, false
	return true
}

func (l *lkb) takeReply(m *message) {
	if m.kind == convertReply && m.status&uint32(client.Demoted) != 0 && (m.result == queued || m.result == granted) {
		if l.held = client.NL; l.granted != none {
			l.granted = client.NL
		}
	}
	switch {
	case m.result == noSuchLock, m.kind == cancelReply && m.result == granted:
	case m.result == granted:
		l.grant(m)
	case m.result == queued && m.kind == requestReply:
		l.remote, l.queue = m.sent, isWaiting
	case m.result == queued:
		l.queue = isConverting
	case m.result == unlocked || m.kind == requestReply || l.queue == isWaiting:
		l.end(m.result)
	case m.result == notGranted:
		l.complete(m.result)
	case !l.ended:
		if l.internal&isUserLock != 0 && l.granted == none && !(l.doubtful && l.losesCancels) {
			l.t.Errorf("%q: result %d without a mode, after which Linux lets no program unlock it", l.name, m.result)
		}
		l.queue, l.requested = isGranted, none
		l.complete(m.result)
	}
	if m.kind != requestReply {
		return
	}
	cancels, unlocks := l.cancels, l.unlocks
	switch l.cancels, l.unlocks = false, false; {
	case unlocks && !l.ended:
		l.request(unlock)
	case cancels && l.queue == isWaiting:
		l.request(cancel)
	}
}

func (l *lkb) grant(m *message) {
	if m.status&uint32(client.Demoted) != 0 && l.internal == 0 && l.flags&uint32(client.DemoteOnDeadlock) == 0 {
		l.t.Errorf("%q: demoted, which GFS2 takes for a fault of the kernel", l.name)
	}
	if l.held = l.requested; m.status&uint32(client.OtherMode) != 0 {
		if l.held = client.CW; l.flags&uint32(client.OrShared) != 0 {
			l.held = client.PR
		}
		if m.kind != convertReply {
			l.requested = l.held
		}
	}
	if l.read = reads(l.granted, l.requested, l.flags); l.read {
		l.value = append(slices.Clone(m.extra), l.value[min(len(m.extra), len(l.value)):]...)
		l.valueNumber = m.valueNumber
	}
	l.remote, l.queue, l.granted, l.requested, l.status = m.sent, isGranted, l.requested, none, m.status
	l.complete(granted)
}

package central

import (
	"encoding/binary"
	"maps"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"lock_gulmd/client"
)

const (
	spaceID  = 4711
	valueLen = 32
)

// linux says what a recovery does with a conversion between PR and CW that has no reply.
type linux int

const (
	// linux612, and all before it, queue it and forget the granted mode.
	linux612 linux = iota
	// linux613 queues it.
	linux613
	// linux70 sends it again.
	linux70
)

// kernel is the DLM of a machine, as far as a master sees it, with one lockspace. It reports what a real one does
// not forgive. This file has its connection and its recovery, lkb_test.go its locks.
type kernel struct {
	t          *testing.T
	node       uint32
	linux      linux
	spaceFlags uint32
	// space is that of the master, which the controller of the DLM tells about views.
	space *Space
	// daemon starts a process of the node daemon, and returns what kills it.
	daemon func() (kill func())
	kill   func()
	// dial opens a connection to the master.
	dial func() net.Conn
	// fenced: the newest daemon was never served, since the servers had lost entries.
	fenced bool
	// purged gets the processes whose orphans another member wants unlocked.
	purged chan uint32

	mu sync.Mutex
	// changed is signalled for conn, backlog, replies, stopped and interrupted.
	changed *sync.Cond
	conn    net.Conn // nil while there is no daemon
	// backlog has the packets that are not written yet. They go to the next daemon.
	backlog [][]byte
	// onPacket, unless nil, is called with mu before a packet is written or taken.
	onPacket func()
	locks    map[uint32]*lkb
	last     uint32
	status   int32
	turn     uint64
	replies  map[uint64]recovery
	slots    []byte
	// stopped: users wait, and messages about locks are kept in later. removed: the master has changed since the last complete
	// recovery. interrupted: the recovery does not go on.
	stopped, removed, interrupted bool
	later                         []message
	// unmanaged has the resources whose lookup was withdrawn and ended by a recovery. Linux panics at the next request for one.
	unmanaged []string
}

func newKernel(t *testing.T, node uint32) *kernel {
	k := &kernel{t: t, node: node, locks: map[uint32]*lkb{}, replies: map[uint64]recovery{}, purged: make(chan uint32, 16)}
	k.changed = sync.NewCond(&k.mu)
	return k
}

// connect is for a new connection. If the process is the same, it does as the controller does when the master asks for a recovery.
func (k *kernel) connect(conn net.Conn, s *Space) {
	isSame := k.space == s
	if k.attach(conn, s); !isSame {
		return
	}
	select {
	case <-s.Lost():
		k.restart(2)
	case <-time.After(time.Minute):
		k.t.Errorf("member %d: the master does not ask for a recovery", k.node)
	}
}

func (k *kernel) dropBacklog() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.backlog = nil
}

// attach takes a connection to what is a new master for the next recovery.
func (k *kernel) attach(conn net.Conn, s *Space) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.conn, k.space, k.removed = conn, s, true
	go k.read(conn)
	go k.write(conn)
}

func (k *kernel) disconnect() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.cut()
}

// cut ends the connection. What is on its way is lost. The caller holds mu.
func (k *kernel) cut() {
	if k.conn != nil {
		_ = k.conn.Close()
	}
	k.conn = nil
	k.changed.Broadcast()
}

// send queues a packet. The caller holds mu.
func (k *kernel) send(about uint8, body interface{ append([]byte) []byte }) {
	k.backlog = append(k.backlog, packet(k.node, about, body))
	k.changed.Broadcast()
}

func packet(node uint32, about uint8, body interface{ append([]byte) []byte }) []byte {
	b := body.append(make([]byte, headerBytes))
	h := header{space: spaceID, node: node, length: uint16(len(b)), about: about}
	h.append(b[:0])
	return b
}

func (k *kernel) write(conn net.Conn) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for k.conn == conn {
		if len(k.backlog) == 0 {
			k.changed.Wait()
			continue
		}
		b := k.backlog[0]
		if k.backlog = k.backlog[1:]; k.onPacket != nil {
			k.onPacket()
		}
		k.mu.Unlock()
		_, _ = conn.Write(b)
		k.mu.Lock()
	}
}

func (k *kernel) read(conn net.Conn) {
	buffer := make([]byte, maxPacket)
	for {
		h, body, err := readPacket(conn, buffer)
		if err != nil {
			return
		}
		if h.node != Number {
			k.t.Errorf("a message of member %d from the master", h.node)
		}
		k.mu.Lock()
		if k.conn == conn && k.onPacket != nil {
			k.onPacket()
		}
		if k.conn == conn {
			k.receive(h.about, slices.Clone(body))
		}
		k.mu.Unlock()
	}
}

func (k *kernel) receive(about uint8, body []byte) {
	if about == aboutLock {
		m, err := parseMessage(body)
		switch {
		case err != nil:
			k.t.Error(err)
		case k.stopped:
			k.later = append(k.later, m)
		default:
			k.take(&m)
		}
		return
	}
	r, err := parseRecovery(body)
	switch {
	case err != nil:
		k.t.Error(err)
	case r.step == askStatus:
		own := settings{valueLen: valueLen, flags: k.spaceFlags}
		k.send(aboutRecovery, &recovery{step: statusReply, result: k.status, id: r.id, answered: r.turn, extra: own.append(nil)})
	case r.answered == k.turn:
		k.replies[r.id] = r
		k.changed.Broadcast()
	}
}

// ask sends a question and waits for the reply, unless the recovery is interrupted. The caller holds mu.
func (k *kernel) ask(r *recovery) (reply recovery, ok bool) {
	k.last++
	r.id, r.turn = uint64(k.last), k.turn
	k.send(aboutRecovery, r)
	late := time.AfterFunc(5*time.Minute, func() {
		k.t.Errorf("member %d: no reply to step %d of the recovery", k.node, r.step)
		k.disconnect()
	})
	defer late.Stop()
	for k.conn != nil && !k.interrupted {
		if reply, ok = k.replies[r.id]; ok {
			delete(k.replies, r.id)
			break
		}
		k.changed.Wait()
	}
	return reply, ok
}

// stop and start are what the controller of the DLM asks for when the members change.
func (k *kernel) stop() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.status, k.stopped, k.interrupted = 0, true, false
	k.turn++
	k.removed = k.removed || k.spaceFlags&noDirectory != 0
}

// restart does both, as for a view with the same members.
func (k *kernel) restart(generation uint32) {
	if k.fenced {
		return
	}
	k.space.Stop()
	k.mu.Lock()
	k.send(aboutRecovery, &recovery{step: askStatus, turn: k.turn}) // of the recovery before
	k.mu.Unlock()
	time.Sleep(time.Millisecond)
	k.stop()
	k.space.Prepare(generation, nil)
	k.start()
}

// start recovers. It returns early, with the kernel stopped, if the daemon ends or the recovery is interrupted.
func (k *kernel) start() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.stopped = true
	if !k.reach(listed) {
		return
	}
	names, ok := k.ask(&recovery{step: askNames})
	if !ok {
		return
	}
	if string(names.extra) != "\xff\xff" {
		k.t.Errorf("names of resources: %x", names.extra)
	}
	k.later = slices.DeleteFunc(k.later, func(m message) bool { return m.kind == lookupReply })
	for _, l := range k.sorted() {
		l.rewrite()
	}
	if k.removed && !k.tellAll() || !k.reach(locksTold) {
		return
	}
	if k.removed {
		k.later = nil
	}
	if !k.reach(finished) {
		return
	}
	k.stopped, k.removed = false, false
	for _, m := range k.later {
		k.take(&m)
	}
	k.later = nil
	for _, l := range k.sorted() {
		l.sendAgain()
	}
	k.changed.Broadcast()
}

// rewrite is what a recovery does with a lock that waits for a reply.
func (l *lkb) rewrite() {
	if l.awaited == lookup {
		l.resend = true
	}
	if !l.removed || l.awaited == lookup {
		return
	}
	what, hasMode := l.awaited, l.granted != none
	canceledWith, unlockedWith := int32(canceled), int32(unlocked)
	if what == 0 && l.cancels {
		if what = cancel; !hasMode {
			canceledWith = granted
		}
	}
	if l.awaited == 0 && l.unlocks {
		if what = unlock; !hasMode {
			unlockedWith = noSuchLock
		}
	}
	madeUp := message{sent: l.remote, received: l.id, status: l.status}
	switch {
	case what == convert && between(l.granted, l.requested) && l.linux != linux70:
		madeUp.kind, madeUp.result, l.madeUp = convertReply, queued, true
		if l.take(&madeUp); l.linux == linux612 {
			l.granted = none
		}
	case what == request || what == convert:
		l.resend = true
	case what == unlock:
		madeUp.kind, madeUp.result = unlockReply, unlockedWith
		l.take(&madeUp)
	case what == cancel:
		madeUp.kind, madeUp.result, l.doubtful = cancelReply, canceledWith, l.madeUp
		l.take(&madeUp)
	}
}

// sendAgain ends a recovery for a lock. A cancel or an unlock takes the place of the request.
func (l *lkb) sendAgain() {
	if !l.resend {
		return
	}
	what, cancels, unlocks := l.awaited, l.cancels, l.unlocks
	l.resend, l.awaited, l.cancels, l.unlocks = false, 0, false, false
	if what == lookup && (cancels || unlocks) {
		l.unmanaged = append(l.unmanaged, l.name)
	}
	switch {
	case !cancels && !unlocks:
		l.request(what)
	case what != convert && unlocks:
		l.end(unlocked)
	case what != convert:
		l.end(canceled)
	case cancels:
		l.complete(canceled)
	default:
		l.flags |= flagForceUnlock
		l.request(unlock)
	}
}

// tellAll tells a new master all locks that are in a queue.
func (k *kernel) tellAll() bool {
	for _, l := range k.sorted() {
		manager, ok := k.ask(&recovery{step: askManager, extra: []byte(l.name)})
		if ok && manager.result != Number {
			k.t.Errorf("member %d manages %q", manager.result, l.name)
		}
		if ok && l.queue != 0 {
			var r recovery
			if r, ok = k.ask(&recovery{step: tellLock, extra: l.told()}); ok {
				l.remote = binary.LittleEndian.Uint32(r.extra[toldReceived:])
			}
		}
		if !ok {
			return false
		}
	}
	return true
}

// told returns the record by which a recovery tells the lock.
func (l *lkb) told() []byte {
	b := make([]byte, toldBytes, toldBytes+valueLen)
	for at, v := range map[int]uint32{0: l.pid, 4: l.id, 20: l.flags, 24: l.internal, 28: l.valueNumber} {
		binary.LittleEndian.PutUint32(b[at:], v)
	}
	b[36], b[37], b[38], b[39] = byte(l.requested), byte(l.granted), byte(l.queue), byte(l.callbacks())
	binary.LittleEndian.PutUint16(b[42:], uint16(len(l.name)))
	copy(b[44:], l.name)
	if l.hasValue { // in any mode and with any flags, whether or not its user has written it
		b = b[:toldBytes+valueLen]
		copy(b[toldBytes:], l.value)
	}
	return b
}

// reach says that this member has finished a step, and waits for all others. The caller holds mu.
func (k *kernel) reach(status int32) bool {
	k.status |= status
	for {
		r, ok := k.ask(&recovery{step: askStatus, extra: binary.LittleEndian.AppendUint32(nil, 1)})
		if !ok || r.result&(status<<1) != 0 {
			k.slots = r.extra
			return ok
		}
		k.mu.Unlock()
		time.Sleep(20 * time.Millisecond)
		k.mu.Lock()
	}
}

// sorted returns all locks. The caller holds mu.
func (k *kernel) sorted() []*lkb {
	return slices.SortedFunc(maps.Values(k.locks), func(a, b *lkb) int { return int(a.id) - int(b.id) })
}

// reads reports whether a grant reads the value block.
func reads(granted, requested client.Mode, flags uint32) bool {
	return flags&flagValue != 0 && (granted == none || granted < client.PW && granted <= requested || granted < requested)
}

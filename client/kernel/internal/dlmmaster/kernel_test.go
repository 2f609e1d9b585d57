package dlmmaster

import (
	"bytes"
	"encoding/binary"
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

// kernel is the DLM of a machine, as far as a master sees it, with one lockspace. It reports what a real one does
// not forgive.
type kernel struct {
	t    *testing.T
	node uint32
	conn net.Conn
	// space is that of the master, which the controller of the DLM tells about views.
	space *Space
	// daemon starts a process of the node daemon, and returns what kills it.
	daemon func() (kill func())
	kill   func()
	// fenced: the newest daemon was never served, since the servers had lost entries.
	fenced bool

	mu      sync.Mutex
	locks   map[uint32]*lkb
	last    uint32
	status  int32
	turn    uint64
	replies map[uint64]chan recovery
	slots   []byte
	// stopped: messages about locks are kept in later until the recovery is over. removed: the master is a new member, which knows no
	// locks.
	stopped, removed bool
	later            []message
}

// lkb is a lock of the kernel.
type lkb struct {
	*kernel
	id, remote         uint32
	name               string
	queue              int8 // 0 while the kernel waits for a reply
	granted, requested client.Mode
	flags              uint32
	value              []byte
	read               bool // the newest grant has read the value block
	status             uint32
	deaf               bool // its user takes no blocking callbacks
	// awaited is the reply for which the kernel waits. cancels: it waits for that to the withdrawal after it. looksUp: it has sent the
	// request as a lookup.
	awaited          kind
	cancels, looksUp bool
	// results gets what the user of the lock is told, wanted what others want.
	results chan int32
	wanted  chan client.Mode
}

const none = 0xff // the mode of a lock that was never granted

func newKernel(t *testing.T, node uint32) *kernel {
	return &kernel{t: t, node: node, locks: map[uint32]*lkb{}, replies: map[uint64]chan recovery{}}
}

// connect is for a new process of the node daemon. What was sent to the one before may be lost.
func (k *kernel) connect(conn net.Conn, s *Space) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.conn, k.space, k.removed = conn, s, true
	go k.read(conn)
}

func (k *kernel) send(about uint8, body interface{ append([]byte) []byte }) {
	b := body.append(make([]byte, headerBytes))
	h := header{space: spaceID, node: k.node, length: uint16(len(b)), about: about}
	h.append(b[:0])
	k.mu.Lock()
	conn := k.conn
	k.mu.Unlock()
	_, _ = conn.Write(b)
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
		if h.about == aboutLock {
			m, err := parseMessage(body)
			if err != nil {
				k.t.Error(err)
			}
			m.extra = slices.Clone(m.extra)
			if k.stopped {
				k.later = append(k.later, m)
			} else {
				k.take(&m)
			}
		} else {
			r, err := parseRecovery(body)
			if err != nil {
				k.t.Error(err)
			}
			k.recover(&r)
		}
		k.mu.Unlock()
	}
}

func (k *kernel) recover(r *recovery) {
	r.extra = slices.Clone(r.extra)
	switch {
	case r.step == askStatus:
		own := settings{valueLen: valueLen}
		go k.send(aboutRecovery, &recovery{step: statusReply, result: k.status, id: r.id, answered: r.turn, extra: own.append(nil)})
	case r.answered != k.turn:
		k.t.Errorf("reply for turn %d in turn %d", r.answered, k.turn)
	case k.replies[r.id] != nil:
		k.replies[r.id] <- *r
	}
}

// ask sends a question and returns the reply.
func (k *kernel) ask(r *recovery) recovery {
	k.mu.Lock()
	k.last++
	r.id, r.turn = uint64(k.last), k.turn
	reply := make(chan recovery, 1)
	k.replies[r.id] = reply
	k.mu.Unlock()
	k.send(aboutRecovery, r)
	return <-reply
}

// stop and start are what the controller of the DLM asks for when the members change.
func (k *kernel) stop() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.status, k.stopped = 0, true
	k.turn++
}

// restart does both, as for a view with the same members.
func (k *kernel) restart(generation uint32) {
	if k.fenced {
		return
	}
	k.space.Stop()
	k.send(aboutRecovery, &recovery{step: askStatus, turn: k.turn}) // of the recovery before
	time.Sleep(time.Millisecond)
	k.stop()
	k.space.Prepare(generation, nil)
	k.start()
}

// result returns what the user of the lock is told next.
func (l *lkb) result() int32 {
	select {
	case r := <-l.results:
		return r
	case <-time.After(time.Minute):
		l.mu.Lock()
		defer l.mu.Unlock()
		l.t.Errorf("member %d waits for lock %d on %q: queue %d, %v, wants %v, reply %d", l.node, l.id, l.name, l.queue, l.granted, l.requested, l.awaited)
		return -1
	}
}

func (l *lkb) mode() client.Mode {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.granted
}

// start recovers. Only a new master is told the locks, and gets the requests that are without a reply again. An old one gets
// the lookups again.
func (k *kernel) start() {
	again := map[*lkb]kind{}
	k.reach(listed)
	k.mu.Lock()
	if k.removed { // what the former master has sent does not count
		k.later = nil
	}
	k.mu.Unlock()
	if names := k.ask(&recovery{step: askNames}); string(names.extra) != "\xff\xff" {
		k.t.Errorf("names of resources: %x", names.extra)
	}
	for _, l := range k.sorted() {
		l.mu.Lock()
		switch {
		case l.awaited == requestReply && (l.looksUp || k.removed):
			again[l] = request
		case !k.removed:
		case l.awaited == convertReply:
			again[l] = convert
		case l.awaited == unlockReply: // the master will not be told of it
			delete(k.locks, l.id)
			l.queue = 0
			l.results <- unlocked
		}
		l.mu.Unlock()
	}
	if k.removed {
		k.tellAll()
	}
	k.reach(locksTold)
	k.reach(finished)

	k.mu.Lock()
	for _, m := range k.later {
		k.take(&m)
	}
	k.later, k.stopped, k.removed = nil, false, false
	k.mu.Unlock()
	for _, l := range k.sorted() {
		l.mu.Lock()
		waits := l.awaited != 0
		l.mu.Unlock()
		if what := again[l]; what != 0 && waits {
			l.request(what)
		}
	}
}

// tellAll tells a new master all locks.
func (k *kernel) tellAll() {
	for _, l := range k.sorted() {
		if manager := k.ask(&recovery{step: askManager, extra: []byte(l.name)}); manager.result != Number {
			k.t.Errorf("member %d manages %q", manager.result, l.name)
		}
		l.remote = 0
		if l.queue != 0 {
			l.tell()
		}
	}
}

// reach says that this member has finished a step, and waits for all others.
func (k *kernel) reach(status int32) {
	k.mu.Lock()
	k.status |= status
	k.mu.Unlock()
	for {
		r := k.ask(&recovery{step: askStatus, extra: binary.LittleEndian.AppendUint32(nil, 1)})
		if r.result&(status<<1) != 0 {
			k.mu.Lock()
			k.slots = r.extra
			k.mu.Unlock()
			return
		}
		time.Sleep(20 * time.Millisecond)
	}
}

func (k *kernel) sorted() []*lkb {
	k.mu.Lock()
	defer k.mu.Unlock()
	var all []*lkb
	for _, l := range k.locks {
		all = append(all, l)
	}
	slices.SortFunc(all, func(a, b *lkb) int { return int(a.id) - int(b.id) })
	return all
}

// tell tells the master a lock in a recovery.
func (l *lkb) tell() {
	b := make([]byte, toldBytes, toldBytes+valueLen)
	l.mu.Lock()
	for at, v := range map[int]uint32{4: l.id, toldReceived: l.remote, 20: l.flags} {
		binary.LittleEndian.PutUint32(b[at:], v)
	}
	b[36], b[37], b[38], b[39] = byte(l.requested), byte(l.granted), byte(l.queue), byte(l.callbacks())
	binary.LittleEndian.PutUint16(b[42:], uint16(len(l.name)))
	copy(b[44:], l.name)
	b = append(b, l.value...)
	l.mu.Unlock()
	r := l.ask(&recovery{step: tellLock, extra: b})
	l.mu.Lock()
	defer l.mu.Unlock()
	l.remote = binary.LittleEndian.Uint32(r.extra[toldReceived:])
}

// lock requests a new lock.
func (k *kernel) lock(name string, mode client.Mode, flags uint32) *lkb {
	k.mu.Lock()
	id := uint32(1)
	for k.locks[id] != nil {
		id++ // Linux takes the lowest free one, too
	}
	l := &lkb{
		kernel: k, id: id, name: name, granted: none, requested: mode, flags: flags, value: make([]byte, valueLen),
		results: make(chan int32, 16), wanted: make(chan client.Mode, 64), deaf: name == "deaf",
	}
	k.locks[l.id] = l
	k.mu.Unlock()
	l.request(request)
	return l
}

// convert requests another mode.
func (l *lkb) convert(mode client.Mode, flags uint32) {
	l.mu.Lock()
	l.requested, l.flags = mode, flags
	l.mu.Unlock()
	l.request(convert)
}

func (l *lkb) request(what kind) {
	l.mu.Lock()
	m := l.message(what)
	if l.looksUp = what == request && l.id%2 == 0; l.looksUp {
		m.kind = lookup
	}
	if l.cancels = what == cancel; l.cancels && l.awaited == requestReply {
		l.t.Errorf("%q: a new request is withdrawn before it has a reply", l.name)
	} else if !l.cancels {
		l.awaited = map[kind]kind{request: requestReply, convert: convertReply, unlock: unlockReply}[what]
	}
	if between := l.granted == client.PR && l.requested == client.CW; what == convert && l.requested < l.granted && !between {
		l.awaited, l.granted, l.read = 0, l.requested, false
		l.results <- granted
	}
	l.mu.Unlock()
	l.send(aboutLock, m)
}

func (l *lkb) callbacks() uint32 {
	if l.deaf {
		return 1
	}
	return 1 | takesBlocking
}

func (l *lkb) message(what kind) *message {
	m := &message{kind: what, sent: l.id, received: l.remote, flags: l.flags, granted: int32(l.granted), requested: int32(l.requested), callbacks: l.callbacks()}
	if l.granted == none {
		m.granted = -1
	}
	switch {
	case what == request:
		m.extra = []byte(l.name)
	case l.flags&flagValue != 0:
		m.extra = slices.Clone(l.value)
	}
	return m
}

func (l *lkb) unlock(flags uint32) {
	l.mu.Lock()
	l.flags = flags
	l.mu.Unlock()
	l.request(unlock)
}

// take takes a message of the master.
func (k *kernel) take(m *message) {
	l := k.locks[m.received]
	if l == nil {
		k.t.Errorf("message %d about lock %d, which the kernel does not have", m.kind, m.received)
		return
	}
	switch {
	case m.kind == cancelReply: // after the reply to what is withdrawn
		if !l.cancels || l.awaited != 0 {
			k.t.Errorf("%q: reply to a withdrawal that is not there, or before reply %d", l.name, l.awaited)
		}
		l.cancels = false
	case m.kind >= requestReply && m.kind < cancelReply:
		if l.awaited != m.kind {
			k.t.Errorf("%q: reply %d in place of %d", l.name, m.kind, l.awaited)
		}
		l.awaited = 0
	}
	switch {
	case m.kind == blocking:
		if l.deaf {
			k.t.Errorf("%q: a callback that its user does not take", l.name)
		}
		if client.Mode(m.wanted) == client.PW {
			k.t.Errorf("%q: PW is wanted, which GFS2 takes for a fault of the kernel", l.name)
		}
		l.wanted <- client.Mode(m.wanted)
		return
	case m.kind == cancelReply && m.result == granted:
		return
	case m.result == queued:
		l.remote, l.queue = m.sent, isWaiting
		if m.kind == convertReply {
			l.queue = isConverting
		}
		return
	case m.result == notGranted || m.result == deadlock || m.result == canceled || m.result == unlocked:
		if l.granted == none || m.result == unlocked {
			delete(k.locks, l.id)
		}
		l.queue = isGranted
	default:
		if m.kind == grant && l.queue != isWaiting && l.queue != isConverting {
			k.t.Errorf("%q: a grant that nothing waits for", l.name)
		}
		l.read = reads(l.granted, l.requested, l.flags)
		l.remote, l.queue, l.granted, l.status = m.sent, isGranted, l.requested, m.status
		if l.read {
			l.value = bytes.Clone(m.extra)
		}
	}
	l.results <- m.result
}

// reads reports whether a grant reads the value block.
func reads(granted, requested client.Mode, flags uint32) bool {
	return flags&flagValue != 0 && (granted == none || granted < client.PW && granted <= requested || granted < requested)
}

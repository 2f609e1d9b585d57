package noded

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"

	"lock_gulmd/client"
)

// With dlm_master = "servers" a kernel speaks the DLM's protocol to its node daemon. This is the part of it that gfs2 needs.

const masterNumber = 1

// Kinds of packet, of message about a lock, and of message about a recovery.
const (
	aboutLock, aboutRecovery = 1, 2

	msgRequest, msgConvert, msgUnlock                 = 1, 2, 3
	msgRequestReply, msgConvertReply, msgUnlockReply  = 5, 6, 7
	msgCancel, msgCancelReply                         = 4, 8
	msgGrant, msgBlocking, msgLookup, msgLookupReply  = 9, 10, 11, 13
	askStatus, askNames, tellLock, firstRecoveryReply = 1, 2, 4, 5
)

// Results of a request, the queues of a lock, and its flags.
const (
	resultQueued, resultNoSuchLock              = -115, -2
	queueWaiting, queueGranted, queueConverting = 1, 2, 3
	noMode, flagValueBlock, bothCallbacks       = -1, 8, 3
	valueBytes                                  = 32
)

var little = binary.LittleEndian

// packetHeader, lockMessage and recoveryMessage are struct dlm_header, dlm_message and dlm_rcom.
type packetHeader struct {
	Version, Space, Node uint32
	Length               uint16
	About, _             uint8
}

type lockMessage struct {
	Kind, Manager, PID, Sent, Received, _, _, Flags, Status, Internal, ValueNumber, _ uint32
	Queue, Granted, Requested, Wanted, Callbacks, Result                              int32
}

type recoveryMessage struct {
	Step, Result       int32
	ID, Turn, Answered uint64
}

// toldLock is struct rcom_lock.
type toldLock struct {
	PID, Sent, Received, _, _, Flags, Internal, ValueNumber, Result uint32
	Requested, Granted, Queue, Callbacks                            int8
	_, NameLength                                                   uint16
	Name                                                            [64]byte
	Value                                                           [valueBytes]byte
}

// lkb is what the DLM keeps of a glock.
type lkb struct {
	// id is 0 while there is no lock.
	id, remote, valueNumber uint32
	// queue is 0 until a new lock has a reply.
	queue int32
	// awaited is the message that has no reply yet. resend: a recovery sends it again.
	awaited uint32
	resend  bool
	value   [valueBytes]byte
}

type recoveryReply struct {
	result int32
	extra  []byte
}

// masterLink is the connection of a lockspace to the master. The mutex of the kernels guards it.
type masterLink struct {
	*lockspace
	// conn is nil while no daemon listens. The backlog then goes to the next one.
	conn    net.Conn
	backlog [][]byte
	// isReplaced: the master has changed since the last complete recovery.
	isReplaced bool
	// later has the messages that came during a recovery.
	later     []func()
	questions uint64
	replies   map[uint64]recoveryReply
}

func newMasterLink(s *lockspace) *masterLink {
	l := &masterLink{lockspace: s, replies: map[uint64]recoveryReply{}}
	s.spawn(l.write)
	return l
}

func (l *masterLink) disconnect() {
	if l != nil && l.conn != nil {
		_ = l.conn.Close() // what is on its way is lost
		l.conn = nil
	}
}

func (l *masterLink) send(about uint8, message any, extra []byte) {
	h := packetHeader{Version: 0x00030001, Space: l.id, Node: uint32(l.number), About: about}
	h.Length = uint16(binary.Size(h) + binary.Size(message) + len(extra))
	packet, _ := binary.Append(nil, little, h) // both have a fixed size
	packet, _ = binary.Append(packet, little, message)
	l.backlog = append(l.backlog, append(packet, extra...))
	l.changed.Broadcast()
}

// write connects whenever there is something to send.
func (l *masterLink) write() {
	defer l.disconnect()
	m := l.machine
	host := l.room.cluster.Net.Host(m.name + "-kernel")
	for l.await(func() bool { return l.space != l.lockspace || len(l.backlog) > 0 }) && l.space == l.lockspace {
		conn, packet := l.conn, l.backlog[0]
		if conn != nil {
			l.backlog = l.backlog[1:]
			l.mu.Unlock()
			_, _ = conn.Write(packet) // the reader sees the error
			l.mu.Lock()
			continue
		}
		l.mu.Unlock()
		conn, err := host.Dial(m.ctx, fmt.Sprint(m.host.Name(), ":dlm", masterNumber))
		l.mu.Lock()
		if err != nil {
			l.pause(m.ctx, 100*ms)
			continue
		}
		l.conn = conn
		l.room.running.Go(func() { l.read(conn) })
	}
}

func (l *masterLink) read(conn net.Conn) {
	for err := error(nil); err == nil; {
		var h packetHeader
		var body []byte
		if err = binary.Read(conn, little, &h); err == nil {
			body = make([]byte, int(h.Length)-binary.Size(h))
			_, err = io.ReadFull(conn, body)
		}
		l.change(func() {
			switch {
			case l.conn != conn:
			case err != nil:
				l.disconnect()
			case h.About == aboutRecovery:
				l.takeRecovery(body)
			case l.isRecovered:
				l.take(body)
			default:
				l.later = append(l.later, func() { l.take(body) })
			}
		})
	}
}

// decode returns what follows the message.
func (l *masterLink) decode(body []byte, message any) []byte {
	n, err := binary.Decode(body, little, message)
	if err != nil {
		l.fault("a message of %d bytes: %v", len(body), err)
	}
	return body[n:]
}

func (l *masterLink) takeRecovery(body []byte) {
	var r recoveryMessage
	extra := l.decode(body, &r)
	if r.Step == askStatus {
		settings := append(little.AppendUint32(nil, valueBytes), make([]byte, 28)...)
		l.send(aboutRecovery, recoveryMessage{Step: firstRecoveryReply, Result: l.status, ID: r.ID, Answered: r.Turn}, settings)
	} else if r.Answered == uint64(l.starts) {
		l.replies[r.ID] = recoveryReply{r.Result, extra}
	}
}

// question returns false if the recovery is stopped before the reply.
func (l *masterLink) question(start int, step int32, extra []byte) (reply recoveryReply, ok bool) {
	l.questions++
	id := l.questions
	defer delete(l.replies, id)
	l.send(aboutRecovery, recoveryMessage{Step: step, ID: id, Turn: uint64(start)}, extra)
	ok = l.awaitStage(start, func() (has bool) { reply, has = l.replies[id]; return has })
	return reply, ok
}

// reach says that this member has finished a stage, and waits for all others.
func (l *masterLink) reach(start int, status int32) (settings []byte, ok bool) {
	const needsSlots = 1
	for l.status |= status; ; {
		reply, ok := l.question(start, askStatus, little.AppendUint32(nil, needsSlots))
		if !ok || reply.result&(status<<1) != 0 {
			return reply.extra, ok
		}
		if !l.pause(l.machine.ctx, 20*ms) || l.starts != start {
			return nil, false
		}
	}
}

func (l *masterLink) recover(start int) bool {
	if l.starts != start {
		return false
	}
	if _, ok := l.question(start, askStatus, nil); !ok {
		return false
	}
	l.forgetSlots()
	settings, ok := l.reach(start, statusMembers)
	if !ok {
		return false
	}
	l.readSlots(settings)
	if _, ok := l.question(start, askNames, nil); !ok {
		return false
	}
	if l.status |= statusDirectory; !l.tellLocks(start) {
		return false
	}
	for _, status := range []int32{statusLocks, statusDone} {
		if _, ok := l.reach(start, status); !ok {
			return false
		}
		if status == statusLocks && l.isReplaced {
			l.later = nil
		}
	}
	for _, take := range l.later {
		take()
	}
	l.later, l.isReplaced = nil, false
	for _, g := range l.glocks {
		if g.wire.resend {
			l.sendAbout(g, g.wire.awaited)
		}
	}
	return true
}

func (l *masterLink) readSlots(settings []byte) {
	const settingsBytes, slotBytes = 32, 16
	slots := map[int]int{}
	for entry := range slices.Chunk(settings[settingsBytes:], slotBytes) {
		slots[int(little.Uint32(entry))] = int(little.Uint16(entry[4:]))
	}
	if own := slots[l.number]; own == 0 || l.slot != 0 && l.slot != own {
		l.fault("its slot changes from %d to %d", l.slot, own)
	}
	l.slot = slots[l.number]
	l.takeSlots(func(number int, _ *member) int { return slots[number] })
}

// tellLocks completes or repeats the requests that a former master has not answered, and tells the new one all locks in a queue.
func (l *masterLink) tellLocks(start int) bool {
	for _, g := range l.glocks {
		w := &g.wire
		if w.awaited == msgUnlock && l.isReplaced {
			*w = lkb{}
		}
		w.resend = w.resend || w.awaited == msgLookup || w.awaited != 0 && l.isReplaced
		if !l.isReplaced || w.queue == 0 {
			continue
		}
		granted, requested := g.modes()
		told := toldLock{
			Sent: w.id, Flags: flagValueBlock, ValueNumber: w.valueNumber, Requested: int8(requested), Granted: int8(granted), Queue: int8(w.queue),
			Callbacks: bothCallbacks, NameLength: uint16(len(g.resource)), Value: w.value,
		}
		copy(told.Name[:], g.resource)
		record, _ := binary.Append(nil, little, told) // it has a fixed size
		reply, ok := l.question(start, tellLock, record)
		if !ok {
			return false
		}
		w.remote = little.Uint32(reply.extra[8:])
	}
	return true
}

// modes returns those of the lock as the protocol has them.
func (g *glock) modes() (granted, requested int32) {
	granted, requested = int32(g.granted), int32(g.requested)
	if g.wire.queue < queueGranted {
		granted = noMode
	}
	if g.wire.queue == queueGranted && g.wire.awaited != msgConvert {
		requested = noMode
	}
	return granted, requested
}

func (l *masterLink) sendAbout(g *glock, kind uint32) {
	w := &g.wire
	w.awaited, w.resend = kind, false
	m := lockMessage{Kind: kind, Sent: w.id, Received: w.remote, Flags: flagValueBlock, ValueNumber: w.valueNumber, Queue: w.queue, Callbacks: bothCallbacks}
	m.Granted, m.Requested = g.modes()
	if kind == msgRequest || kind == msgLookup {
		l.send(aboutLock, m, []byte(g.resource))
	} else {
		l.send(aboutLock, m, w.value[:])
	}
}

// enter waits until no recovery is under way and the lock awaits no reply. It returns false if the boot ends, or the mount fails.
func (l *masterLink) enter(g *glock) bool {
	return l.await(func() bool { return l.app.fails.Load() || l.isRecovered && g.wire.awaited == 0 }) && !l.app.fails.Load()
}

func (l *masterLink) request(g *glock) {
	if !l.enter(g) {
		return
	}
	if g.wire.id != 0 {
		l.sendAbout(g, msgConvert)
		return
	}
	for id := uint32(1); g.wire.id == 0; id++ { // Linux takes the lowest free number, too
		if l.glockOf(id) == nil {
			g.wire.id = id
		}
	}
	l.sendAbout(g, oneOf[uint32](l.rnd, msgLookup, msgRequest))
}

// release converts a lock to NL, which has no reply, or unlocks it. It leaves a request that waits to the end of the lockspace.
func (l *masterLink) release(g *glock, unlock bool) {
	if !l.enter(g) || g.wire.queue != queueGranted {
		return
	}
	if g.requested = client.NL; unlock {
		l.sendAbout(g, msgUnlock)
		l.enter(g)
	} else if g.granted != client.NL {
		l.sendAbout(g, msgConvert)
		g.wire.awaited = 0
	}
}

func (l *masterLink) glockOf(id uint32) *glock {
	if i := slices.IndexFunc(l.glocks, func(g *glock) bool { return g.wire.id == id }); i >= 0 && id != 0 {
		return l.glocks[i]
	}
	return nil
}

// take takes a message about a lock.
func (l *masterLink) take(body []byte) {
	var m lockMessage
	value := l.decode(body, &m)
	switch m.Kind {
	case msgCancel: // the master learns from the reply that its earlier messages have arrived
		l.send(aboutLock, lockMessage{Kind: msgCancelReply, Received: m.Sent, Result: resultNoSuchLock}, nil)
		return
	case msgLookupReply:
		m.Received = m.Sent
	}
	g := l.glockOf(m.Received)
	if g == nil || m.Kind == msgBlocking {
		if g != nil {
			g.mustGo = true
		}
		return
	}
	w := &g.wire
	isReply := m.Kind == w.awaited+msgRequestReply-msgRequest || m.Kind == msgRequestReply && w.awaited == msgLookup
	switch {
	case m.Kind == msgLookupReply:
		if w.awaited == msgLookup && !w.resend {
			l.sendAbout(g, msgRequest)
		}
	case m.Kind == msgUnlockReply && isReply:
		*w = lkb{}
	case m.Kind == msgGrant && w.queue != queueGranted && w.queue != 0, isReply && m.Result == 0:
		*w = lkb{id: w.id, remote: m.Sent, queue: queueGranted, valueNumber: m.ValueNumber}
		copy(w.value[:], value)
		g.granted = g.requested
	case m.Kind == msgRequestReply && isReply && m.Result == resultQueued:
		w.awaited, w.resend, w.remote, w.queue = 0, false, m.Sent, queueWaiting
	case m.Kind == msgConvertReply && isReply && m.Result == resultQueued:
		w.awaited, w.resend, w.queue = 0, false, queueConverting
	default:
		l.fault("message %d with result %d about %v, which is in queue %d and awaits the reply to %d", m.Kind, m.Result, g.name, w.queue, w.awaited)
	}
}

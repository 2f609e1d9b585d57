package central

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"lock_gulmd/client"
)

// The protocol of the kernel's DLM, in little endian. A packet is a header, and a message about a lock or one about a recovery.
const (
	version     = 0x00030001
	majorMask   = 0xffff0000
	headerBytes = 16
	maxPacket   = 4096

	aboutLock     = 1
	aboutRecovery = 2
)

// header begins each packet.
type header struct {
	space  uint32 // the lockspace
	node   uint32 // the sender
	length uint16 // of the packet
	about  uint8
}

func (h *header) append(b []byte) []byte {
	b = binary.LittleEndian.AppendUint32(b, version)
	b = binary.LittleEndian.AppendUint32(b, h.space)
	b = binary.LittleEndian.AppendUint32(b, h.node)
	b = binary.LittleEndian.AppendUint16(b, h.length)
	return append(b, h.about, 0)
}

var errPacket = errors.New("not a packet of the kernel's DLM")

// readPacket reads a packet. The body is valid until the next call.
func readPacket(r io.Reader, buffer []byte) (h header, body []byte, err error) {
	if _, err := io.ReadFull(r, buffer[:headerBytes]); err != nil {
		return h, nil, err
	}
	h = header{
		space: binary.LittleEndian.Uint32(buffer[4:]), node: binary.LittleEndian.Uint32(buffer[8:]),
		length: binary.LittleEndian.Uint16(buffer[12:]), about: buffer[14],
	}
	if v := binary.LittleEndian.Uint32(buffer); v&majorMask != version&majorMask || h.length < headerBytes || int(h.length) > len(buffer) {
		return h, nil, fmt.Errorf("%w: version %#x, length %d", errPacket, v, h.length)
	}
	_, err = io.ReadFull(r, buffer[headerBytes:h.length])
	return h, buffer[headerBytes:h.length], err
}

// kind is what a message about a lock says.
type kind uint32

const (
	request kind = 1 + iota
	convert
	unlock
	cancel
	requestReply
	convertReply
	unlockReply
	cancelReply
	grant
	blocking
	// lookup asks who manages a resource that the kernel does not know. The master takes it for a request: that is its answer.
	lookup
	// lookupReply names the manager, to which the kernel then sends a request. Its lock number is in sent.
	lookupReply kind = 13
	// purge asks another member to unlock the orphans of a process.
	purge kind = 14
)

// Results of requests.
const (
	granted    = 0
	noSuchLock = -2
	notGranted = -11      // a request that does not wait
	deadlock   = -35      // a conversion that others wait for, too
	queued     = -115     // a grant follows
	canceled   = -0x10001 // the request was withdrawn
	unlocked   = -0x10002
)

// Flags of locks whose bits mean the same to the lock servers; the kernel has more.
const (
	flagNoQueue = 0x1
	flagValue   = 0x8
	// The kernel adds these to the flags of a request when it withdraws it.
	flagCancel      = 0x2
	flagForceUnlock = 0x20000
)

// isUserLock, among the internal flags, is for a lock of a program.
const isUserLock = 1

// noMode is the granted mode of a new lock, and of one whose mode the kernel has forgotten in a recovery.
const noMode = -1

// checkModes rejects what is not a mode.
func checkModes(granted, requested int32) error {
	if min(granted, requested) < noMode || max(granted, requested) > int32(client.EX) {
		return fmt.Errorf("%w: modes %d and %d", errPacket, granted, requested)
	}
	return nil
}

// takesBlocking: the user of a lock can be told what others want. The kernel does not check that, and crashes.
const takesBlocking = 2

const (
	messageWords = 18
	// maxExtra is the length of the longest name or value block that the lock servers take.
	maxExtra = 255
)

// message is about a lock.
type message struct {
	kind kind
	// node is the sender, from the header.
	node uint32
	// manager is that of the resource, in a lookupReply.
	manager uint32
	// sent is the sender's number of the lock, received the receiver's.
	sent, received uint32
	pid            uint32
	flags, status  uint32
	internal       uint32 // passed back as it is
	valueNumber    uint32 // odd after a grant of PW or EX; see nextNumber and isWriteNumber
	queue          int8   // in which the kernel has the lock, 0 for none
	granted        int32  // modes, -1 for none
	requested      int32
	wanted         int32 // by others
	callbacks      uint32
	result         int32
	extra          []byte // a name or a value block
}

func (m *message) append(b []byte) []byte {
	for _, v := range [messageWords]uint32{
		uint32(m.kind), m.manager, m.pid, m.sent, m.received, 0, 0, m.flags, m.status, m.internal, m.valueNumber, 0, uint32(m.queue),
		uint32(m.granted), uint32(m.requested), uint32(m.wanted), m.callbacks, uint32(m.result),
	} {
		b = binary.LittleEndian.AppendUint32(b, v)
	}
	return append(b, m.extra...)
}

func parseMessage(b []byte) (m message, err error) {
	if len(b) < 4*messageWords {
		return m, fmt.Errorf("%w: a message of %d bytes", errPacket, len(b))
	}
	var v [messageWords]uint32
	for i := range v {
		v[i] = binary.LittleEndian.Uint32(b[4*i:])
	}
	m = message{
		kind: kind(v[0]), manager: v[1], pid: v[2], sent: v[3], received: v[4], flags: v[7], status: v[8], internal: v[9] & 0xffff, valueNumber: v[10],
		queue: int8(v[12]), granted: int32(v[13]), requested: int32(v[14]), wanted: int32(v[15]), callbacks: v[16], result: int32(v[17]),
		extra: b[4*messageWords:],
	}
	if m.kind != request && m.kind != lookup && m.kind != convert {
		return m, nil
	}
	if m.sent == noLock || m.requested == noMode || len(m.extra) > maxExtra {
		return m, fmt.Errorf("%w: a request for lock %d in mode %d with %d bytes", errPacket, m.sent, m.requested, len(m.extra))
	}
	return m, checkModes(m.granted, m.requested)
}

// step is what a message about a recovery says.
type step uint32

const (
	askStatus   step = 1
	askNames    step = 2 // of the resources that a member manages, for the directory of the kernel
	askManager  step = 3 // of a resource
	tellLock    step = 4
	statusReply step = 5 // the answers follow in the same order
)

// endOfNames ends a list of names.
const endOfNames = 0xffff

// Bits of a status: how far a member is. The next higher bit of each says the same of all members.
const (
	listed    = 1 << 0
	locksTold = 1 << 4
	finished  = 1 << 6
	ownBits   = 0x55
)

const recoveryBytes = 32

// recovery is about a recovery. An answer repeats id and turn of the question; turn counts the recoveries of the
// sender.
type recovery struct {
	step     step
	result   int32
	id       uint64
	turn     uint64
	answered uint64 // the turn of the question
	extra    []byte
}

func (r *recovery) append(b []byte) []byte {
	b = binary.LittleEndian.AppendUint32(b, uint32(r.step))
	b = binary.LittleEndian.AppendUint32(b, uint32(r.result))
	for _, v := range [...]uint64{r.id, r.turn, r.answered} {
		b = binary.LittleEndian.AppendUint64(b, v)
	}
	return append(b, r.extra...)
}

func parseRecovery(b []byte) (r recovery, err error) {
	if len(b) < recoveryBytes {
		return r, fmt.Errorf("%w: a recovery message of %d bytes", errPacket, len(b))
	}
	return recovery{
		step: step(binary.LittleEndian.Uint32(b)), result: int32(binary.LittleEndian.Uint32(b[4:])), id: binary.LittleEndian.Uint64(b[8:]),
		turn: binary.LittleEndian.Uint64(b[16:]), answered: binary.LittleEndian.Uint64(b[24:]), extra: b[recoveryBytes:],
	}, nil
}

const settingsBytes = 32

// noDirectory, among the flags of a lockspace, makes the kernel treat the master as a new one in every recovery.
const noDirectory = 1

// settings are those of a lockspace, which all members must share, and the slots.
type settings struct {
	valueLen, flags uint32
	slot            uint16
	generation      uint32
	slots           []slot
}

type slot struct {
	node uint32
	slot uint16
}

func (s *settings) append(b []byte) []byte {
	b = binary.LittleEndian.AppendUint32(b, s.valueLen)
	b = binary.LittleEndian.AppendUint32(b, s.flags)
	b = binary.LittleEndian.AppendUint32(b, 0)
	b = binary.LittleEndian.AppendUint16(b, s.slot)
	b = binary.LittleEndian.AppendUint16(b, uint16(len(s.slots)))
	b = binary.LittleEndian.AppendUint32(b, s.generation)
	b = append(b, make([]byte, 12)...)
	for _, x := range s.slots {
		b = binary.LittleEndian.AppendUint32(b, x.node)
		b = binary.LittleEndian.AppendUint16(b, x.slot)
		b = append(b, make([]byte, 10)...)
	}
	return b
}

func parseSettings(b []byte) (s settings, err error) {
	if len(b) < settingsBytes {
		return s, fmt.Errorf("%w: settings of %d bytes", errPacket, len(b))
	}
	return settings{valueLen: binary.LittleEndian.Uint32(b), flags: binary.LittleEndian.Uint32(b[4:])}, nil
}

// Queues in which the kernel has a lock.
const (
	isWaiting    = 1
	isGranted    = 2
	isConverting = 3
)

const (
	toldBytes    = 108
	maxName      = 64
	toldReceived = 8  // places in the record
	toldResult   = 32 //
)

// told is a lock as the kernel tells it in a recovery.
type told struct {
	sent               uint32 // the kernel's number of the lock
	pid                uint32
	flags, internal    uint32
	valueNumber        uint32
	requested, granted int8
	queue              int8
	callbacks          uint32
	name, value        []byte
}

func parseTold(b []byte) (t told, err error) {
	if len(b) < toldBytes {
		return t, fmt.Errorf("%w: a lock of %d bytes", errPacket, len(b))
	}
	length := int(binary.LittleEndian.Uint16(b[42:]))
	if length > maxName {
		return t, fmt.Errorf("%w: a name of %d bytes", errPacket, length)
	}
	word := func(at int) uint32 { return binary.LittleEndian.Uint32(b[at:]) }
	t = told{
		pid:  word(0),
		sent: word(4), flags: word(20), internal: word(24), valueNumber: word(28),
		requested: int8(b[36]), granted: int8(b[37]), queue: int8(b[38]), callbacks: uint32(b[39]), name: b[44 : 44+length], value: b[toldBytes:],
	}
	if t.queue == isConverting && t.requested == noMode { // a grant of the same mode has left it there
		t.queue = isGranted
	}
	hasModes := t.queue == isGranted || t.requested != noMode
	if t.sent == noLock || t.queue < isWaiting || t.queue > isConverting || !hasModes {
		return t, fmt.Errorf("%w: lock %d in queue %d for mode %d", errPacket, t.sent, t.queue, t.requested)
	}
	return t, checkModes(int32(t.granted), int32(t.requested))
}

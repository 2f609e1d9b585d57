package central

import (
	"bufio"
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"time"
)

// Number is the master's number among the members of the kernel's lockspaces.
const Number = 1

// addresses are those of all members.
var addresses = netip.PrefixFrom(Address(0), 16)

// Address returns where a member of the kernel's lockspaces is: only this machine can reach it.
func Address(number int) netip.Addr {
	return netip.AddrFrom4([4]byte{127, 71, byte(number >> 8), byte(number)})
}

// Config has what a Master needs.
type Config struct {
	// Dir is a folder that is emptied by a boot.
	Dir string
	// Listen opens the port of the DLM at the address of a member.
	Listen func(number int) (net.Listener, error)
	Log    *slog.Logger
	// OnLimit, if not nil, is called when the lock servers reject a request because of a limit. It must not block.
	OnLimit func()
}

// Master answers the kernel of this machine for the master and for all other members.
type Master struct {
	cfg     Config
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu      sync.Mutex
	spaces  map[uint32]*Space
	members map[int]net.Listener // nil for one whose port is not open yet
	links   map[*link]bool
	// missed has messages by lockspace and lock; see keepMissed.
	missed map[uint32]map[uint32]*message
	// kernel is the connection to the master, nil if there is none. connected is closed while there is one.
	kernel    *link
	connected chan struct{}
	// listening is when the master's port was opened, or its last connection ended.
	listening time.Time
}

// New returns a master that answers until Close.
func New(cfg Config) *Master {
	m := &Master{cfg: cfg, spaces: map[uint32]*Space{}, members: map[int]net.Listener{}, links: map[*link]bool{}, connected: make(chan struct{})}
	m.missed = map[uint32]map[uint32]*message{}
	m.ctx, m.cancel = context.WithCancel(context.Background())
	return m
}

// Close ends all connections. The kernel waits for the next process.
func (m *Master) Close() {
	m.cancel()
	m.limitWrites()
	m.dropLookups()
	m.mu.Lock()
	for _, l := range m.members {
		if l != nil {
			_ = l.Close()
		}
	}
	for l := range m.links {
		l.setAnswering(false)
		_ = l.conn.Close()
	}
	m.mu.Unlock()
	m.running.Wait()
}

// limitWrites keeps a kernel that does not read from delaying Close.
func (m *Master) limitWrites() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for l := range m.links {
		_ = l.conn.SetWriteDeadline(time.Now().Add(drainLimit))
	}
}

// Play answers for a member from now on. A repeated call changes nothing. If the port cannot be opened, that is tried again
// in the background.
func (m *Master) Play(number int) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	l, isPlayed := m.members[number]
	if l != nil || m.ctx.Err() != nil {
		return m.ctx.Err()
	}
	l, err := m.cfg.Listen(number)
	if m.members[number] = l; err != nil {
		if !isPlayed {
			m.running.Go(func() { m.playLater(number) })
		}
		return fmt.Errorf("port of the kernel's DLM for member %d: %w", number, err)
	}
	if number == Number {
		m.listening = time.Now()
	}
	m.running.Go(func() { m.accept(l, number) })
	return nil
}

func (m *Master) playLater(number int) {
	for m.await(nil, repeatPause); m.Play(number) != nil && m.ctx.Err() == nil; {
		m.await(nil, repeatPause)
	}
}

// accept serves the connections to a member until Close.
func (m *Master) accept(l net.Listener, number int) {
	for {
		conn, err := l.Accept()
		switch {
		case err == nil:
			accepted := &link{conn: conn, member: uint32(number), ended: make(chan struct{})}
			if !m.addLink(accepted) {
				_ = conn.Close()
				return
			}
			m.running.Go(func() { m.serve(accepted) })
		case m.ctx.Err() != nil:
			return
		default:
			m.cfg.Log.Warn("connection of the dlm not accepted", "peer", number, "err", err)
			m.await(nil, repeatPause)
		}
	}
}

// link is a connection of the kernel to a member that the master plays.
type link struct {
	conn   net.Conn
	member uint32
	// ended is closed when all lockspaces know that the connection has ended.
	ended chan struct{}

	mu  sync.Mutex
	out []byte
	// answering: more messages of the kernel are here, and the answers to all of them are sent together.
	answering bool
}

// maxOut is how much waits until it is sent.
const maxOut = 1 << 16

// send sends a message. If it is lost, the connection ends; see endLink.
func (l *link) send(space uint32, about uint8, body interface{ append([]byte) []byte }) {
	l.mu.Lock()
	defer l.mu.Unlock()
	from := len(l.out)
	l.out = body.append(append(l.out, make([]byte, headerBytes)...))
	h := header{space: space, node: l.member, length: uint16(len(l.out) - from), about: about}
	h.append(l.out[from:from])
	if !l.answering || len(l.out) >= maxOut {
		l.flush()
	}
}

// setAnswering says whether more messages of the kernel are here.
func (l *link) setAnswering(more bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.answering = more; !more {
		l.flush()
	}
}

// flush sends what waits. The caller holds mu.
func (l *link) flush() {
	if len(l.out) > 0 {
		if _, err := l.conn.Write(l.out); err != nil {
			_ = l.conn.Close()
		}
		l.out = l.out[:0]
	}
}

// serve answers what the kernel sends over a connection.
func (m *Master) serve(l *link) {
	defer m.endLink(l)
	in, buffer := bufio.NewReaderSize(l.conn, 16*maxPacket), make([]byte, maxPacket)
	for {
		h, body, err := readPacket(in, buffer)
		if err == nil {
			l.setAnswering(in.Buffered() > 0)
			err = m.handle(l, h, body)
		}
		if err != nil {
			if m.ctx.Err() == nil {
				m.cfg.Log.Info("connection of the dlm ended", "peer", l.member, "err", err)
			}
			return
		}
	}
}

// handle passes a packet to its lockspace. What the kernel says of others is not for this cluster.
func (m *Master) handle(l *link, h header, body []byte) error {
	m.mu.Lock()
	s := m.spaces[h.space]
	m.mu.Unlock()
	switch h.about {
	case aboutRecovery:
		r, err := parseRecovery(body)
		if err != nil || s == nil { // the kernel is stopped and started once its lockspace is open
			return err
		}
		return s.recover(l, &r)
	case aboutLock:
		msg, err := parseMessage(body)
		if err != nil {
			return err
		}
		if msg.node = h.node; s == nil || !s.handle(l, &msg) {
			m.keepMissed(h.space, msg)
			l.settle(h.space, &msg)
		}
		return nil
	}
	return fmt.Errorf("%w: command %d", errPacket, h.about)
}

package route

import (
	"context"
	"net"
	"sync"
)

// retransmits counts the packets that the kernel has sent again on the connections to the lock servers. The zero value is ready.
type retransmits struct {
	mu sync.Mutex
	// counted has the share of each open connection in total.
	counted map[*net.TCPConn]uint32
	total   uint32
}

// update takes the kernel's present numbers, and forgets closed connections. The caller holds mu.
func (r *retransmits) update() {
	for conn, before := range r.counted {
		if now, known := retransmitsOf(conn); known {
			r.counted[conn], r.total = now, r.total+now-before
		} else {
			delete(r.counted, conn)
		}
	}
}

// dial is Config.Dialer, and watches the connection.
func (l *Locator) dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := l.cfg.Dialer(ctx, addr)
	if tcp, isTCP := conn.(*net.TCPConn); isTCP && err == nil {
		r := &l.retransmits
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.update(); r.counted == nil {
			r.counted = map[*net.TCPConn]uint32{}
		}
		r.counted[tcp] = 0
	}
	return conn, err
}

// Retransmits returns a number that changes whenever TCP has sent a packet to a lock server again.
func (l *Locator) Retransmits() uint32 {
	r := &l.retransmits
	r.mu.Lock()
	defer r.mu.Unlock()
	r.update()
	return r.total
}

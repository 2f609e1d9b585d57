package bench

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
)

// network connects nodes to lock servers. It counts what they send, and can be cut without a sign: what is sent then
// vanishes, and nothing arrives.
type network struct {
	writes atomic.Int64

	mu  sync.Mutex
	cut map[string]bool // addresses
}

// dial connects to an address. While the way there is cut, it waits for ctx to end.
func (n *network) dial(ctx context.Context, address string) (net.Conn, error) {
	if n.isCut(address) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	var d net.Dialer
	conn, err := d.DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	return &connection{Conn: conn, network: n, address: address}, nil
}

// setCut cuts the ways to some addresses, and mends all others.
func (n *network) setCut(addresses ...string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cut = map[string]bool{}
	for _, a := range addresses {
		n.cut[a] = true
	}
}

func (n *network) isCut(address string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.cut[address]
}

// connection is one over the network. When it has lost something it never works again: a gap in the stream would be
// taken for the end of one message and the begin of another.
type connection struct {
	net.Conn
	network *network
	address string
	lossy   atomic.Bool
}

// Write counts the call.
func (c *connection) Write(data []byte) (int, error) {
	c.network.writes.Add(1)
	if c.drops() {
		return len(data), nil
	}
	if c.lossy.Load() {
		return 0, syscall.ECONNRESET
	}
	return c.Conn.Write(data)
}

// Read returns nothing that arrives while the way is cut.
func (c *connection) Read(data []byte) (int, error) {
	for {
		n, err := c.Conn.Read(data)
		switch {
		case err != nil:
			return n, err
		case c.drops():
		case c.lossy.Load():
			return 0, syscall.ECONNRESET
		default:
			return n, nil
		}
	}
}

// drops reports whether the way is cut, and notes that something is lost.
func (c *connection) drops() bool {
	cut := c.network.isCut(c.address)
	if cut {
		c.lossy.Store(true)
	}
	return cut
}

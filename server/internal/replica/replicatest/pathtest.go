package replicatest

import (
	"net"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// StreamLayer is link.StreamLayer, whose own tests use this package.
type StreamLayer interface {
	net.Listener
	Dial(address string, timeout time.Duration) (net.Conn, error)
}

const firstNetwork, secondNetwork = "127.0.0.1", "127.0.0.2"

// TwoNetworks is a cluster over real TCP whose servers have two loopback addresses each.
type TwoNetworks struct {
	TB testing.TB

	mu      sync.Mutex
	sockets []syscall.Conn // of the first network, listeners included
}

// twoListeners is the StreamLayer of one server.
type twoListeners struct {
	StreamLayer
	of       *TwoNetworks
	second   net.Listener
	accepted chan net.Conn
	closed   chan struct{}
}

// Listen returns the layer of a new server, and its addresses. overTCP is the product's layer for one listener.
func (n *TwoNetworks) Listen(overTCP func(net.Listener) StreamLayer) (StreamLayer, string) {
	l := &twoListeners{of: n, accepted: make(chan net.Conn), closed: make(chan struct{})}
	open := func(host string) net.Listener {
		var plain net.ListenConfig
		plain.SetMultipathTCP(false) // which lacks the option of DropAll
		one, err := plain.Listen(n.TB.Context(), "tcp", host+":0")
		if err != nil {
			n.TB.Fatal(err)
		}
		n.keep(one.Addr(), one.(syscall.Conn))
		go l.serve(one)
		return one
	}
	l.StreamLayer, l.second = overTCP(open(firstNetwork)), open(secondNetwork)
	return l, l.Addr().String() + "," + l.second.Addr().String()
}

func (l *twoListeners) serve(one net.Listener) {
	for {
		conn, err := one.Accept()
		if err != nil {
			return
		}
		l.of.keep(conn.LocalAddr(), conn.(syscall.Conn))
		select {
		case l.accepted <- conn:
		case <-l.closed:
			_ = conn.Close()
		}
	}
}

func (l *twoListeners) Accept() (net.Conn, error) {
	select {
	case conn := <-l.accepted:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *twoListeners) Dial(address string, timeout time.Duration) (net.Conn, error) {
	conn, err := l.StreamLayer.Dial(address, timeout)
	if err == nil {
		l.of.keep(conn.RemoteAddr(), conn.(syscall.Conn))
	}
	return conn, err
}

func (l *twoListeners) Close() error {
	close(l.closed)
	_ = l.second.Close()
	return l.StreamLayer.Close()
}

func (n *TwoNetworks) keep(server net.Addr, socket syscall.Conn) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if strings.HasPrefix(server.String(), firstNetwork) {
		n.sockets = append(n.sockets, socket)
	}
}

// Cut makes the first network lose every packet.
func (n *TwoNetworks) Cut() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, socket := range n.sockets {
		DropAll(n.TB, socket)
	}
}

// DropAll makes the kernel discard all packets for a socket: none has the TTL that it demands. Unlike a filter, that needs no privilege.
func DropAll(tb testing.TB, socket syscall.Conn) {
	raw, err := socket.SyscallConn()
	if err != nil {
		tb.Fatal(err)
	}
	_ = raw.Control(func(fd uintptr) { // fails for a closed socket
		if err := unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_MINTTL, 255); err != nil {
			tb.Error(err)
		}
	})
}

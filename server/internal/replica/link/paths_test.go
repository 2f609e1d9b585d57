//go:build e2e

package link

import (
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/replica/replicatest"
	"lock_gulmd/server/internal/replica/roster"
)

// dialer is a layer without raft, and a server on two networks that accepts its connections and reads nothing.
type dialer struct {
	*replicatest.TwoNetworks
	layer *Layer
	paths []string
}

func newDialer(t *testing.T) *dialer {
	t.Parallel()
	n := &replicatest.TwoNetworks{TB: t}
	stream, addresses := n.Listen(func(l net.Listener) replicatest.StreamLayer { return OverTCP(l, nil, nil) })
	cfg := Config{Stream: stream, HeartbeatTimeout: 600 * time.Millisecond, Config: roster.Config{Servers: roster.NewDirectory([]roster.Peer{{Name: "lk2", RaftAddr: addresses}})}}
	l := NewLayer(cfg, nil, nil, nil, nil)
	l.redial = func(string) error { return nil }
	t.Cleanup(func() { _ = l.Close() })
	return &dialer{n, l, strings.Split(addresses, ",")}
}

// open returns both ends of a new connection on a path.
func (d *dialer) open(path string) (near, far net.Conn) {
	must := func(conn net.Conn, err error) net.Conn {
		if err != nil {
			d.TB.Fatal(err)
		}
		_ = conn.SetDeadline(time.Now().Add(30 * time.Second))
		d.TB.Cleanup(func() { _ = conn.Close() })
		return conn
	}
	near = must(d.layer.cfg.Stream.Dial(path, time.Minute))
	_ = near.(*net.TCPConn).SetKeepAlive(false) // or an idle connection would find the dead path by itself
	return must(d.layer.track(near, connectedDisk{server: "lk2", path: path})), must(d.layer.cfg.Stream.Accept())
}

// loseRequest sends on a connection that loses all packets, and waits until the layer has closed it.
func (d *dialer) loseRequest(conn net.Conn) {
	if _, err := conn.Write([]byte("request")); err != nil {
		d.TB.Fatal(err)
	}
	if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, net.ErrClosed) {
		d.TB.Fatalf("the connection with the lost request: %v", err)
	}
}

// raft would try its pooled connections one after the other, and wait for a lost reply until RPCTimeout.
func TestPaths_DeadPathClosesAllItsConnections(t *testing.T) {
	d := newDialer(t)
	d.layer.wg.Go(d.layer.replaceDead)
	idle, _ := d.open(d.paths[0])
	other, _ := d.open(d.paths[1])
	busy, _ := d.open(d.paths[0])
	d.Cut()
	d.loseRequest(busy)
	if _, err := idle.Read(make([]byte, 1)); !errors.Is(err, net.ErrClosed) {
		t.Errorf("the idle connection on the dead path: %v", err)
	}
	if _, err := other.Write([]byte("request")); err != nil {
		t.Errorf("the connection on the other path: %v", err)
	}
}

func TestPaths_DeadPathIsDialedLast(t *testing.T) {
	d := newDialer(t)
	d.layer.wg.Go(d.layer.replaceDead)
	for _, path := range []string{d.paths[0], d.paths[1], d.paths[0]} {
		if got := d.layer.inDialOrder(d.paths); got[0] != path || len(got) != 2 {
			t.Fatalf("order %q, want %s first", got, path)
		}
		near, far := d.open(path)
		replicatest.DropAll(t, far.(syscall.Conn))
		d.loseRequest(near)
	}
}

// A follower that waits for its disk stops reading a snapshot. Its kernel answers only some of the window probes.
func TestPaths_BusyServerKeepsItsConnection(t *testing.T) {
	d := newDialer(t)
	d.layer.wg.Go(d.layer.replaceDead)
	conn, _ := d.open(d.paths[0])
	_ = conn.SetDeadline(time.Now().Add(2 * time.Second)) // for three probes
	var err error
	for chunk := make([]byte, 1<<20); err == nil; {
		_, err = conn.Write(chunk)
	}
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error(err)
	}
}

// A firewall forgets the connections to a server that has one address: before a request, or while the server writes it to disk.
func TestPaths_ForgottenConnectionsAreClosed(t *testing.T) {
	for name, request := range map[string]string{"request lost": "request", "reply lost": ""} {
		t.Run(name, func(t *testing.T) {
			d := newDialer(t)
			d.layer.cfg.Servers = roster.NewDirectory([]roster.Peer{{Name: "lk2", RaftAddr: d.paths[0]}})
			d.layer.wg.Go(d.layer.replaceDead)
			open := func(server string) (near, far net.Conn) {
				near, err := d.layer.cfg.Stream.Dial(d.paths[0], time.Minute)
				if err == nil {
					near, err = d.layer.track(near, connectedDisk{server: server})
				}
				if err == nil {
					far, err = d.layer.cfg.Stream.Accept()
				}
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { _ = far.Close() })
				_ = near.SetDeadline(time.Now().Add(10 * time.Second))
				return near, far
			}
			slow, _ := open("lk3")
			_, _ = slow.Write([]byte("a request that waits for the disk"))
			pooled, far := open("lk2")
			replicatest.DropAll(t, far.(syscall.Conn))
			busy, far := open("lk2")
			replicatest.DropAll(t, far.(syscall.Conn))

			_, _ = busy.Write([]byte(request))
			for _, conn := range []net.Conn{busy, pooled} {
				if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, net.ErrClosed) {
					t.Errorf("a forgotten connection: %v", err)
				}
			}
			if _, err := slow.Write([]byte("request")); err != nil {
				t.Errorf("the connection to a slow server: %v", err)
			}
		})
	}
}

// An unanswered connection is kept while no new one can be opened, and if it is answered before the new one.
func TestPaths_ConnectionIsReplacedBeforeItIsClosed(t *testing.T) {
	d := newDialer(t)
	dialing, result := make(chan struct{}, 1), make(chan error)
	defer close(result)
	d.layer.redial = func(string) error {
		timing.WakeUp(dialing)
		return <-result
	}
	d.layer.wg.Go(d.layer.replaceDead)
	near, far := d.open(d.paths[0])
	replicatest.DropAll(t, far.(syscall.Conn))
	_, err := near.Write([]byte{1})
	must(t, err)
	<-dialing
	result <- syscall.ECONNREFUSED
	<-dialing

	raw, err := far.(syscall.Conn).SyscallConn()
	must(t, err)
	must(t, raw.Control(func(fd uintptr) { must(t, unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_MINTTL, 0)) }))
	time.Sleep(20 * time.Millisecond) // more than a tick of the kernel's clock
	echo := func() {
		_, err := io.CopyN(far, far, 1)
		must(t, err)
		_, err = near.Read(make([]byte, 1))
		must(t, err)
	}
	echo()
	result <- nil
	for busy := true; busy; time.Sleep(time.Millisecond) {
		_, busy = d.layer.replacing.Load(untracked(near))
	}
	_, err = near.Write([]byte{2})
	must(t, err)
	echo()
}

func TestBrokenPathText(t *testing.T) {
	const text = "network: lock server lk2 does not answer lk1 on lk2-b:40040, but on another address"
	if got := brokenPathText("lk1", "lk2", "lk2-b:40040"); got != text {
		t.Errorf("got %q, want %q", got, text)
	}
}

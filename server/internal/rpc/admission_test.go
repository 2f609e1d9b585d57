package rpc

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/tap"
)

// addr is a remote address.
type addr string

func (addr) Network() string  { return "tcp" }
func (a addr) String() string { return string(a) }

// fakeConn is a connection from an address; it records that it was closed.
type fakeConn struct {
	net.Conn
	from   addr
	closed bool
}

func (c *fakeConn) RemoteAddr() net.Addr { return c.from }
func (c *fakeConn) Close() error         { c.closed = true; return nil }

// queue is a listener that accepts what is put into it.
type queue chan *fakeConn

func (q queue) Accept() (net.Conn, error) {
	c, ok := <-q
	if !ok {
		return nil, net.ErrClosed
	}
	return c, nil
}
func (queue) Close() error   { return nil }
func (queue) Addr() net.Addr { return addr("here") }

// info is what an authenticated connection shows.
type info string

func (info) AuthType() string { return "test" }

func identify(i credentials.AuthInfo) string {
	name, _ := i.(info)
	return string(name)
}

func testLimiter(files int) (*Limiter, *bytes.Buffer) {
	var log bytes.Buffer
	return NewLimiter(files, identify, slog.New(slog.NewTextHandler(&log, nil)), func(string) {}), &log
}

// connect lets n connections come from an address and returns those that are open afterwards.
func connect(l *Limiter, from addr, n int) []*conn {
	q := make(queue, n)
	for range n {
		q <- &fakeConn{from: from}
	}
	close(q)
	var out []*conn
	for {
		c, err := l.Listener(q).Accept()
		if err != nil {
			return slices.DeleteFunc(out, func(c *conn) bool { return c.Conn.(*fakeConn).closed })
		}
		out = append(out, c.(*conn))
	}
}

// TestLimiter_StrangersLeaveRoom: connections without a certificate, from one address or
// from many, leave room for others, and files for the disk and the fence agents.
func TestLimiter_StrangersLeaveRoom(t *testing.T) {
	l, log := testLimiter(1024)
	if n := len(connect(l, "10.0.0.1:1", 1000)); n != l.perAddress {
		t.Errorf("%d connections of one address, want %d", n, l.perAddress)
	}
	if n := len(connect(l, "10.0.0.2:1", 10)); n != 10 {
		t.Errorf("another address gets %d of 10 connections", n)
	}
	for i := range 200 {
		connect(l, addr(net.IPv4(10, 1, 0, byte(i)).String()+":1"), 10)
	}
	if n := len(l.open); n != l.unidentified || n > 1024/2 {
		t.Errorf("%d connections without a certificate, want %d", n, l.unidentified)
	}

	for _, reason := range []string{"of one address without a certificate", "too many connections without a certificate"} {
		if strings.Count(log.String(), reason) != 1 {
			t.Errorf("%q is not logged once:\n%s", reason, log)
		}
	}
}

// TestLimiter_SilentConnectionsKeepNobodyOut, whichever limit they reach, and displace no connection with a certificate.
func TestLimiter_SilentConnectionsKeepNobodyOut(t *testing.T) {
	for name, c := range map[string]struct{ identified, addresses int }{
		"share of the address": {1, 1},
		"share of strangers":   {1, 50},
		"total":                {760, 1},
	} {
		l, _ := testLimiter(1024)
		var held []*conn
		for i := range c.identified {
			held = append(held, connect(l, "10.0.0.0:1", 1)[0])
			l.identifyAs(held[i], fmt.Sprint("node/n", i))
		}
		for i := range 3000 {
			connect(l, addr(fmt.Sprintf("10.0.0.%d:1", i%c.addresses)), 1)
		}
		returning := connect(l, "10.0.0.0:1", 1)
		connect(l, "10.0.0.0:1", 1)
		if len(returning) != 1 || !l.identifyAs(returning[0], "node/back") {
			t.Errorf("%s: the node is kept out", name)
		}
		if slices.ContainsFunc(held, func(c *conn) bool { return c.Conn.(*fakeConn).closed }) || l.Connections() > l.total {
			t.Errorf("%s: a node was disconnected, or %d connections are too many", name, l.Connections())
		}
	}
}

func TestLimiter_RejectsWhenAllHaveCertificates(t *testing.T) {
	l, _ := testLimiter(1024)
	for i := range l.total {
		if !l.identifyAs(connect(l, "10.0.0.1:1", 1)[0], fmt.Sprint("node/n", i)) {
			t.Fatalf("connection %d is rejected", i)
		}
	}
	if n := len(connect(l, "10.0.0.2:1", 1)); n != 0 || l.Connections() != l.total {
		t.Errorf("%d more are admitted, and %d of %d are open", n, l.Connections(), l.total)
	}
}

// TestLimiter_NodeLeavesRoom: a node with a certificate takes at most half; a closed
// connection makes room again, once.
func TestLimiter_NodeLeavesRoom(t *testing.T) {
	l, _ := testLimiter(1024)
	var held []*conn
	for range 1000 {
		for _, c := range connect(l, "10.0.0.1:1", 1) {
			if l.identifyAs(c, "node/n1") {
				held = append(held, c)
			} else {
				_ = c.Close()
			}
		}
	}
	if len(held) != l.perNode || len(l.open) != l.perNode {
		t.Fatalf("one node has %d connections of %d, want %d", len(held), len(l.open), l.perNode)
	}

	_ = held[0].Close()
	_ = held[0].Close()
	if c := connect(l, "10.0.0.1:1", 1)[0]; !l.identifyAs(c, "node/n1") {
		t.Error("no room after a connection was closed")
	}
	if c := connect(l, "10.0.0.1:1", 1)[0]; l.identifyAs(c, "node/n1") {
		t.Error("a connection that was closed twice made room for two")
	}
}

// TestLimiter_CallFloodIsCutOff: a node that opens calls without end is refused, then
// disconnected; others call on, and so does the node a while later.
func TestLimiter_CallFloodIsCutOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, log := testLimiter(1024)
		caller := func(node string) (*conn, context.Context) {
			c := connect(l, "10.0.0.1:1", 1)[0]
			return c, peer.NewContext(t.Context(), &peer.Peer{Addr: c.RemoteAddr(), AuthInfo: info(node)})
		}
		flooder, flood := caller("node/n1")
		_, quiet := caller("node/n2")

		admitted := 0
		for range 20000 {
			if _, err := l.Call(flood, &tap.Info{}); err == nil {
				admitted++
			}
		}
		if admitted != callBurst || !flooder.Conn.(*fakeConn).closed {
			t.Errorf("%d calls admitted, want %d; connection closed: %v", admitted, callBurst, flooder.Conn.(*fakeConn).closed)
		}
		if _, err := l.Call(quiet, &tap.Info{}); err != nil {
			t.Errorf("another node's call: %v", err)
		}
		time.Sleep(time.Second)
		if _, err := l.Call(flood, &tap.Info{}); err != nil {
			t.Errorf("a second later: %v", err)
		}
		if !strings.Contains(log.String(), "node/n1") {
			t.Errorf("the log does not name the node:\n%s", log)
		}
	})
}

func TestLimiter_ForgetsNodesThatHaveStoppedCalling(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, _ := testLimiter(1024)
		l.allowCall("gone", callRate)
		time.Sleep(time.Second)
		l.allowCall("busy", callRate)
		l.allowCall("new", callRate)
		if len(l.calls) != 2 || l.calls[callKind{"gone", callRate}] != nil {
			t.Errorf("%v", l.calls)
		}
	})
}

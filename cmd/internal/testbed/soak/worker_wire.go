package soak

import (
	"context"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"lock_gulmd/client"
)

// breakPeriod is the least time between two broken resumes of a worker. Its heartbeats must get through.
const breakPeriod = 500 * time.Millisecond

// wire has the connections of a worker. They are broken from inside, since only the worker knows when it resumes.
type wire struct {
	network string
	conns   sync.Map // the keys are the open *wireConn
	// resuming is the node from its first reset until its second, else nil.
	resuming atomic.Pointer[client.Node]
	// secondLoss is for how many nanoseconds the second reset loses replies.
	secondLoss atomic.Int64
}

type wireConn struct {
	net.Conn
	wire *wire
	// deaf discards what arrives. A deaf connection is always closed soon.
	deaf atomic.Bool
}

func (w *wire) dial(ctx context.Context, addr string) (net.Conn, error) {
	inner, err := new(net.Dialer).DialContext(ctx, w.network, addr)
	if err != nil {
		return nil, err
	}
	c := &wireConn{Conn: inner, wire: w}
	w.conns.Store(c, nil)
	return c, nil
}

// reset loses the replies for a while, and then closes all connections.
func (w *wire) reset(after time.Duration) {
	for c := range w.conns.Range {
		c.(*wireConn).deaf.Store(true)
	}
	time.Sleep(after)
	for c := range w.conns.Range {
		_ = c.(*wireConn).Close() // gRPC may have closed it
	}
}

func (c *wireConn) Close() error {
	c.wire.conns.Delete(c)
	return c.Conn.Close()
}

func (c *wireConn) Read(b []byte) (int, error) {
	for {
		if n, err := c.Conn.Read(b); err != nil || !c.deaf.Load() {
			return n, err
		}
	}
}

// Write makes the second reset after the first write of an attached stream, with which the node repeats its requests.
func (c *wireConn) Write(b []byte) (int, error) {
	if node := c.wire.resuming.Load(); node != nil && !c.deaf.Load() && node.Master() != "" && c.wire.resuming.CompareAndSwap(node, nil) {
		c.deaf.Store(true)
		defer c.wire.reset(time.Duration(c.wire.secondLoss.Load()))
	}
	return c.Conn.Write(b)
}

// breakResumes breaks one resume after the other while the file trigger exists. It returns only after an error.
func (w *worker) breakResumes(node *client.Node, wire *wire, trigger string) error {
	pauses, losses := w.source("pauses"), w.source("losses")
	for {
		time.Sleep(breakPeriod + below(pauses, breakPeriod))
		if _, err := os.Stat(trigger); err != nil || node.Master() == "" || node.State() != client.StateSafe {
			continue
		}
		wire.secondLoss.Store(int64(below(losses, 5*time.Millisecond)))
		wire.reset(below(losses, 2*kernelPace))
		for wire.resuming.Store(node); wire.resuming.Load() != nil; {
			time.Sleep(kernelPace)
		}
		if err := w.note(eventResumeBroken); err != nil {
			return err
		}
	}
}

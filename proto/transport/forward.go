package transport

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"

	"google.golang.org/grpc"
)

// callsPerConnection is below the servers' limit of streams; one more would wait without an error.
const callsPerConnection = 60

// ErrClosed is returned for calls after Close.
var ErrClosed = errors.New("calls are not forwarded any more")

// Forwarder forwards calls over shared connections. Use New and Close.
type Forwarder struct {
	connect func(target string) (*grpc.ClientConn, error)
	// running are the goroutines that forward the messages of callers, or close connections.
	running sync.WaitGroup

	mu     sync.Mutex
	target string // of the newest call
	links  []*link
	closed bool
}

// link is a connection to a server.
type link struct {
	target string
	conn   *grpc.ClientConn
	calls  map[*call]struct{}
}

// call is a call that is being forwarded.
type call struct{ cancel context.CancelCauseFunc }

// NewForwarder returns a Forwarder that connects to a target with connect.
func NewForwarder(connect func(target string) (*grpc.ClientConn, error)) *Forwarder {
	return &Forwarder{connect: connect}
}

// acquire returns a connection to a target with room for one more call.
func (f *Forwarder) acquire(target string, c *call) (*link, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return nil, ErrClosed
	}
	if f.target != target {
		f.target = target
		f.closeIdle()
	}
	for _, l := range f.links {
		if l.target == target && len(l.calls) < callsPerConnection {
			l.calls[c] = struct{}{}
			return l, nil
		}
	}
	conn, err := f.connect(target)
	if err != nil {
		return nil, err
	}
	l := &link{target: target, conn: conn, calls: map[*call]struct{}{c: {}}}
	f.links = append(f.links, l)
	return l, nil
}

// CloseUnused closes the connections without a call.
func (f *Forwarder) CloseUnused() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.closeIdle()
}

// closeIdle closes the connections without a call. The caller holds mu.
func (f *Forwarder) closeIdle() {
	f.links = slices.DeleteFunc(f.links, func(l *link) bool {
		if len(l.calls) == 0 {
			f.running.Go(func() { _ = l.conn.Close() }) // it waits for a server that does not answer
		}
		return len(l.calls) == 0
	})
}

// release gives back the place of a call. The last one closes the connection, unless it is the only
// one to the target of the newest call: calls are frequent.
func (f *Forwarder) release(l *link, c *call) {
	if f.remove(l, c) {
		_ = l.conn.Close() // not under mu: it waits for a server that does not answer
	}
}

// remove removes a call, and reports whether its connection is to be closed.
func (f *Forwarder) remove(l *link, c *call) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(l.calls, c)
	others := slices.DeleteFunc(slices.Clone(f.links), func(other *link) bool { return other == l })
	sameTarget := func(other *link) bool { return other.target == l.target }
	if len(l.calls) > 0 || f.closed || l.target == f.target && !slices.ContainsFunc(others, sameTarget) {
		return false
	}
	f.links = others
	return true
}

// Cut ends all calls and streams with the error why, except those to the target keep.
func (f *Forwarder) Cut(why error, keep string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, l := range f.links {
		if l.target == keep {
			continue
		}
		for c := range l.calls {
			c.cancel(why)
		}
	}
}

// Close closes the connections, and waits until no goroutine runs. The callers' streams must have ended.
func (f *Forwarder) Close() {
	f.mu.Lock()
	links := f.links
	f.links, f.closed = nil, true
	f.mu.Unlock()
	for _, l := range links {
		_ = l.conn.Close()
	}
	f.running.Wait()
}

// Open returns a shared connection to a target for one call, and the context for that. The call counts until ctx ends.
func (f *Forwarder) Open(ctx context.Context, target string) (context.Context, *grpc.ClientConn, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	c := &call{cancel}
	l, err := f.acquire(target, c)
	if err != nil {
		cancel(nil)
		return nil, nil, err
	}
	context.AfterFunc(ctx, func() { f.release(l, c) })
	return ctx, l.conn, nil
}

// Call makes one call to a target over a shared connection.
func (f *Forwarder) Call(ctx context.Context, target string, do func(context.Context, *grpc.ClientConn) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	c := &call{cancel}
	l, err := f.acquire(target, c)
	if err != nil {
		return err
	}
	defer f.release(l, c)
	if err := do(ctx, l.conn); err != nil {
		return causeOfCut(ctx, err)
	}
	return nil
}

// Stream forwards a stream to a target until one side ends it. ctx is that of the caller's stream, perhaps with
// metadata for the target. first was read from the stream already, nil for none.
func (f *Forwarder) Stream(ctx context.Context, target, method string, caller grpc.ServerStream, first *Frame) error {
	return f.Call(ctx, target, func(ctx context.Context, conn *grpc.ClientConn) error {
		stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, method, grpc.ForceCodecV2(Codec()))
		if err == nil {
			err = f.relay(caller, stream, first)
		}
		return causeOfCut(ctx, err)
	})
}

// causeOfCut returns why a call was cut, or else err.
func causeOfCut(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); cause != nil && !errors.Is(cause, context.Canceled) {
		return cause
	}
	return err
}

// relay passes messages both ways until the target ends the stream.
func (f *Forwarder) relay(caller grpc.ServerStream, target grpc.ClientStream, first *Frame) error {
	f.running.Go(func() {
		for message := first; ; message = nil {
			if message == nil {
				message = &Frame{}
				if err := caller.RecvMsg(message); err != nil {
					if errors.Is(err, io.EOF) {
						_ = target.CloseSend()
					}
					return // the context of the stream ends, and with it the other one
				}
			}
			if target.SendMsg(message) != nil {
				return // RecvMsg returns the reason
			}
		}
	})
	for {
		message := &Frame{}
		if err := target.RecvMsg(message); err != nil {
			if errors.Is(err, io.EOF) {
				return nil
			}
			return err
		}
		if err := caller.SendMsg(message); err != nil {
			return err
		}
	}
}

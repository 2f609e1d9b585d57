package stream

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"

	"lock_gulmd/proto/timing"
)

// relayedShare is the part of timing.Retry.Answer after which a relayed message without a reply brings the next heartbeat forward.
const relayedShare = 4

// blockedPause is the length of a round of ReportBlocked, and of the pause after it. A standby remembers a question for 4 s.
const blockedPause = time.Second

// relayed watches the streams that the node daemon relays to the master. Its own stream may carry only heartbeats, and would
// notice a silent master up to one interval later. Not every relayed message has a reply, so a missing one only causes a heartbeat.
type relayed struct {
	// patience is how long a reply may be missing. interval is the least time between two reports, which bounds the additional
	// load on a slow master.
	patience, interval time.Duration
	// overdue has one element when a heartbeat should be sent now.
	overdue chan<- struct{}

	mu sync.Mutex
	// since is when the first message after the newest reply was sent, zero if none was.
	since    time.Time
	reported time.Time
	// armed: check will be called. The timer outlasts replies, since resetting it for each message costs more.
	armed bool
}

// WatchRelayed returns the option for a connection on which other streams lead to the master.
func (k *Keeper) WatchRelayed() grpc.DialOption {
	return grpc.WithChainStreamInterceptor(k.relayed.open)
}

// ReportBlocked asks the other servers for the master for as long as such a connection cannot be opened, and returns when it is closed.
// A master that still gets the heartbeats learns only from them that the node's applications are locked out.
func (k *Keeper) ReportBlocked(conn *grpc.ClientConn, addr string) {
	for state := conn.GetState(); state != connectivity.Shutdown && !k.Local; state = conn.GetState() {
		ctx, cancel := context.WithCancel(context.Background())
		var asking sync.WaitGroup
		if state == connectivity.TransientFailure { // which lasts through all further attempts
			asking.Go(func() { k.keepAsking(ctx, addr) })
		}
		conn.WaitForStateChange(ctx, state)
		cancel()
		asking.Wait()
	}
}

// Blockage is a connection of ReportBlocked that cannot be opened.
type Blockage struct {
	Addr  string
	Since time.Time
}

// Blocked returns the blockage of the connection to the server with the stream, nil if there is none.
func (k *Keeper) Blocked() *Blockage {
	if b := k.blocked.Load(); b != nil && b.Addr == k.Master() {
		return b
	}
	return nil
}

func (k *Keeper) keepAsking(ctx context.Context, addr string) {
	search := k.Servers.NewSearch()
	defer search.Reset()
	own := &Blockage{Addr: addr, Since: time.Now()}
	defer k.blocked.CompareAndSwap(own, nil)
	for timing.Sleep(ctx, blockedPause) {
		if k.Master() == addr {
			k.blocked.Store(own)
			complain(ctx, search)
		}
	}
}

func (r *relayed) sent() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.since.IsZero() {
		r.since = time.Now()
	}
	if !r.armed {
		r.armed = true
		time.AfterFunc(r.patience, r.check)
	}
}

func (r *relayed) answered() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.since = time.Time{}
}

func (r *relayed) check() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.since.IsZero() {
		if left := max(r.patience-time.Since(r.since), r.interval-time.Since(r.reported)); left > 0 {
			time.AfterFunc(left, r.check)
			return
		}
		r.since, r.reported = time.Time{}, time.Now()
		timing.WakeUp(r.overdue)
	}
	r.armed = false
}

func (r *relayed) open(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	r.sent() // opening waits for the connection
	s, err := open(ctx, desc, conn, method, opts...)
	if err != nil {
		return nil, err
	}
	return relayedStream{s, r}, nil
}

type relayedStream struct {
	grpc.ClientStream
	watch *relayed
}

// SendMsg implements grpc.ClientStream.
func (s relayedStream) SendMsg(message any) error {
	s.watch.sent()
	return s.ClientStream.SendMsg(message)
}

// RecvMsg implements grpc.ClientStream.
func (s relayedStream) RecvMsg(message any) error {
	err := s.ClientStream.RecvMsg(message)
	if err == nil {
		s.watch.answered()
	}
	return err
}

package client

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/servertest"
)

// fakeCluster puts the lock servers' real state and outboxes behind gRPC servers that fail on demand. All share one log, which commits at
// once. The test takes the master's decisions: no election, expiry, fence or timeout happens by itself.
type fakeCluster struct {
	tb testing.TB

	mu       sync.Mutex
	servers  map[string]*fakeServer
	master   string // address
	rate     time.Duration
	expiry   time.Duration
	state    *servertest.State
	hub      *servertest.OutboxHub
	sessions map[uint64]*fakeSession
	faults   faults

	messages, requests int // that came, with at least one request
	largest            int // requests in one message
	applied            map[string]int
	last               map[gulmv1.Op]*gulmv1.Request
	logouts            int
}

// faults are errors to inject. The cluster's mutex protects them.
type faults struct {
	login       error                                          // refuses logins
	loginLost   bool                                           // logs in but does not answer
	attach      error                                          // refuses streams
	mute        bool                                           // no beat is acknowledged
	slow        time.Duration                                  // how long each call takes, and each new stream
	cutAfter    func(*gulmv1.Request) bool                     // the stream ends after this request is applied, without the replies
	deaf        bool                                           // beats are acknowledged, requests are thrown away
	holdReplies bool                                           // replies and events stay in the outbox
	locate      func(addr string) *gulmv1.LocateReply          // another answer
	repeat      bool                                           // a new stream also repeats the events that the session has seen
	rewrite     func(*fakeSession, *gulmv1.SessionReply)       // changes each message of a stream
	onLogin     func(*gulmv1.LoginRequest, *gulmv1.LoginReply) // may change the reply
}

// fakeServer is one server of the cluster.
type fakeServer struct {
	gulmv1.UnimplementedCoreServiceServer
	gulmv1.UnimplementedLockServiceServer
	cluster *fakeCluster
	addr    string
	lis     *listener
	grpc    *grpc.Server
	hang    bool // connections are neither made nor refused
}

// fakeSession is what the servers have seen of a session. It outlasts that.
type fakeSession struct {
	number    uint64
	node      string
	confirmed uint64
	stream    *fakeStream // nil for none
	beat      time.Time   // receipt of the newest
	// troubles are what it said of the probes.
	troubles []*gulmv1.ProbeTrouble
	// watchdog is the time that it has promised.
	watchdog int64
}

// fakeStream is one stream, between its outbox and the node.
type fakeStream struct {
	box *servertest.Outbox
	// forged are sent before what the outbox has.
	forged []*gulmv1.SessionReply
	// err ends the stream, and drops what is not sent.
	err error
	// wake says that one of these, or a fault, has changed.
	wake chan struct{}
}

const fakeClusterName = "alpha"

// newFake starts the servers; the first is the master. They stop when the test ends.
func newFake(tb testing.TB, servers int) *fakeCluster {
	c := &fakeCluster{
		tb: tb, servers: map[string]*fakeServer{}, rate: 2 * time.Second, expiry: 6 * time.Second,
		state: servertest.StateNew(), hub: servertest.OutboxNewHub(0), sessions: map[uint64]*fakeSession{}, applied: map[string]int{},
		last: map[gulmv1.Op]*gulmv1.Request{},
	}
	c.limitInFlight(1024)
	c.mustCommit(servertest.StateRaiseLevel{Term: fakeTerm, Level: servertest.CodecNewest})
	for i := range servers {
		c.start(fmt.Sprintf("127.0.0.%d:40040", i+1))
	}
	c.master = c.addr(0)
	tb.Cleanup(func() {
		for _, addr := range c.addrs() {
			c.stop(addr)
		}
	})
	return c
}

func (c *fakeCluster) addr(i int) string { return fmt.Sprintf("127.0.0.%d:40040", i+1) }

func (c *fakeCluster) addrs() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	var all []string
	for addr := range c.servers {
		all = append(all, addr)
	}
	slices.Sort(all)
	return all
}

// start starts a server.
func (c *fakeCluster) start(addr string) {
	s := &fakeServer{cluster: c, addr: addr, lis: listen()}
	s.grpc = grpc.NewServer(grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: 5 * time.Second, PermitWithoutStream: true}))
	gulmv1.RegisterCoreServiceServer(s.grpc, s)
	gulmv1.RegisterLockServiceServer(s.grpc, s)
	c.mu.Lock()
	c.servers[addr] = s
	c.mu.Unlock()
	go func() { _ = s.grpc.Serve(s.lis) }()
}

// stop kills a server: its connections break.
func (c *fakeCluster) stop(addr string) {
	c.mu.Lock()
	s := c.servers[addr]
	delete(c.servers, addr)
	c.mu.Unlock()
	if s == nil {
		return
	}
	s.grpc.Stop()
	_ = s.lis.Close()
}

// dial is the Dialer of clients.
func (c *fakeCluster) dial(ctx context.Context, addr string) (net.Conn, error) {
	c.mu.Lock()
	s := c.servers[addr]
	hang := s != nil && s.hang
	c.mu.Unlock()
	switch {
	case s == nil:
		return nil, errors.New("connection refused")
	case hang:
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return s.lis.dial(ctx)
}

func (c *fakeCluster) config(node string) Config {
	return Config{
		Cluster: fakeClusterName, Node: node, Servers: c.addrs(), BootID: "boot-" + node, Dialer: c.dial, Probes: []Probe{},
		Log: slog.New(slog.DiscardHandler),
	}
}

// with changes the faults.
func (c *fakeCluster) with(change func(*faults)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change(&c.faults)
	for _, s := range c.sessions {
		if s.stream != nil {
			s.stream.signal()
		}
	}
}

// elect makes another server master; the streams of the old one end.
func (c *fakeCluster) elect(addr string) {
	c.mu.Lock()
	c.master = addr
	c.mu.Unlock()
	c.cut(c.notMaster())
}

func (c *fakeCluster) notMaster() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.master == "" {
		return gulmerr.NotMaster("", "")
	}
	return gulmerr.NotMaster("lk"+c.master, c.master)
}

// cut ends all streams with err.
func (c *fakeCluster) cut(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.sessions {
		s.end(err)
	}
}

func (s *fakeSession) end(err error) {
	if s.stream != nil {
		s.stream.err = err
		s.stream.signal()
		s.stream = nil
	}
}

func (st *fakeStream) signal() {
	select {
	case st.wake <- struct{}{}:
	default:
	}
}

// send forges an event. The caller holds mu.
func (c *fakeCluster) send(s *fakeSession, e *gulmv1.Event) {
	s.stream.forged = append(s.stream.forged, &gulmv1.SessionReply{Events: []*gulmv1.Event{e}})
	s.stream.signal()
}

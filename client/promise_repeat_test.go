package client

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"lock_gulmd/client/internal/watchdog"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// serveVariant serves a type that embeds a fakeServer, and returns a Dialer that reaches it at any address.
func serveVariant(t *testing.T, s interface {
	gulmv1.CoreServiceServer
	gulmv1.LockServiceServer
},
) func(context.Context, string) (net.Conn, error) {
	server, l := grpc.NewServer(), listen()
	gulmv1.RegisterCoreServiceServer(server, s)
	gulmv1.RegisterLockServiceServer(server, s)
	if local, ok := s.(gulmv1.LocalServiceServer); ok {
		gulmv1.RegisterLocalServiceServer(server, local)
	}
	go func() { _ = server.Serve(l) }()
	t.Cleanup(server.Stop)
	return func(ctx context.Context, _ string) (net.Conn, error) { return l.dial(ctx) }
}

// promiseServer has a term, and counts the promises that it gets.
type promiseServer struct {
	*fakeServer
	term, promises atomic.Uint32
}

func (s *promiseServer) Login(ctx context.Context, req *gulmv1.LoginRequest) (*gulmv1.LoginReply, error) {
	reply, err := s.fakeServer.Login(ctx, req)
	if err == nil && req.GetWatchdogMs() > 0 {
		s.promises.Add(1)
	}
	return reply, err
}

func (s *promiseServer) Session(stream gulmv1.LockService_SessionServer) error {
	return s.fakeServer.Session(streamInTerm{stream, uint64(s.term.Load())})
}

type streamInTerm struct {
	gulmv1.LockService_SessionServer
	term uint64
}

func (s streamInTerm) Send(m *gulmv1.SessionReply) error {
	if a := m.GetAttached(); a != nil {
		a.Term = s.term
	}
	return s.LockService_SessionServer.Send(m)
}

func TestWatchdog_PromiseIsRepeatedUntilEachMasterHasIt(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		s := &promiseServer{fakeServer: c.servers[c.master]}
		s.term.Store(1)
		cfg, _ := guarded(c)
		cfg.Dialer = serveVariant(t, s)
		n, err := Dial(t.Context(), cfg)
		wantErr(t, err, nil)
		defer n.Close()
		wantPromises := func(when string, want uint32) {
			t.Helper()
			time.Sleep(3 * watchdog.PromisePeriod)
			wantEqual(t, "promises "+when, s.promises.Swap(0), want)
		}
		wantPromises("to the first master", 1)
		s.term.Add(1)
		c.cut(ErrUnavailable)
		wantPromises("to a new master", 1)

		c.with(func(f *faults) { f.login = ErrInvalid })
		s.term.Add(1)
		c.cut(ErrUnavailable)
		wantPromises("while logins fail", 0)
		c.with(func(f *faults) { f.login = nil })
		wantPromises("after that", 1)
	})
}

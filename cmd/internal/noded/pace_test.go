//go:build e2e

package noded

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/time/rate"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/test/bufconn"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/noded/programs"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/transport"
)

func TestPace_usersTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newForwarder(1, nil)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var passed atomic.Int64
		for range userCallBurst + 2*userCallRate {
			go func() {
				if f.pacer.wait(ctx, jobtree.User{UID: 1}, 1) == nil {
					passed.Add(1)
				}
			}()
		}
		synctest.Sleep(time.Second + time.Millisecond)
		if got := passed.Load(); got != userCallBurst+userCallRate {
			t.Errorf("%d calls have passed in a second", got)
		}

		soon, stop := context.WithTimeout(t.Context(), 3*time.Second/userCallRate)
		defer stop()
		if err := f.pacer.wait(soon, jobtree.User{UID: 2}, 1); err != nil {
			t.Errorf("another user: %v", err)
		}
		var c programs.Caller
		c.UID = 1
		flooder := peer.NewContext(soon, &peer.Peer{AuthInfo: c})
		if _, err := f.Login(flooder, &gulmv1.LoginRequest{LoginId: make([]byte, 16)}); !errors.Is(err, gulmerr.ErrUnavailable) {
			t.Errorf("login behind the user's own calls: %v", err)
		}
	})
}

// TestPace_allQueriesCount: a slow machine can only make the calls take longer.
func TestPace_allQueriesCount(t *testing.T) {
	proctest.Long(t)
	f := newConfinedFarm(t)
	conn := f.dialSocket("n1", nodeSocket)
	plain, cancel := context.WithTimeout(t.Context(), 4*proctest.Deadline)
	defer cancel()
	relayed := transport.RelayTo(plain, f.Addresses()[0])
	const seconds = 3
	began := time.Now()
	var callers sync.WaitGroup
	loop := func(ctx context.Context, method string) {
		for left := (userCallBurst+seconds*userCallRate)/4 + 1; left > 0; {
			switch err := callEmpty(ctx, conn, method); {
			case err == nil:
				left--
			case ctx.Err() != nil || strings.Contains(err.Error(), "calls per second"):
				t.Errorf("%s: %v", method, err)
				return
			}
		}
	}
	callers.Go(func() { loop(relayed, gulmv1.CoreService_Locate_FullMethodName) })
	callers.Go(func() { loop(relayed, gulmv1.AdminService_Lockspaces_FullMethodName) })
	callers.Go(func() { loop(plain, gulmv1.CoreService_Locate_FullMethodName) })
	callers.Go(func() { loop(plain, gulmv1.CoreService_Watch_FullMethodName) })
	callers.Wait()
	if took := time.Since(began); took < seconds*time.Second {
		t.Errorf("the calls have passed within %v", took)
	}
}

// oneRequest is a stream with an empty request, which its caller ends at the first reply.
type oneRequest struct {
	grpc.ServerStream
	ctx      context.Context
	received bool
}

func (s *oneRequest) Context() context.Context { return s.ctx }

func (*oneRequest) SendMsg(any) error { return io.ErrClosedPipe }

func (s *oneRequest) RecvMsg(any) error {
	if s.received {
		return io.EOF
	}
	s.received = true
	return nil
}

func TestPace_callThatCannotWaitIsRejected(t *testing.T) {
	withDirect(t, func(d *direct) {
		f, a := d.forwarder, d.newApplicant()
		admitAll := func(s grpc.ServerStream, _ *transport.Frame) (grpc.ServerStream, error) { return s, nil }
		query := func(ctx context.Context) error {
			return f.query(ctx, func(context.Context, gulmv1.CoreServiceClient) error { return nil })
		}
		target, _ := metadata.FromOutgoingContext(transport.RelayTo(a.ctx, f.node.Servers()[0]))
		for what, call := range map[string]func(context.Context) error{
			"query":         query,
			"relayed query": func(ctx context.Context) error { return query(metadata.NewIncomingContext(ctx, target)) },
			"stream": func(ctx context.Context) error {
				return f.forward(gulmv1.CoreService_Watch_FullMethodName, admitAll)(nil, &oneRequest{ctx: ctx})
			},
		} {
			f.pacer.bucket = rate.NewLimiter(rate.Every(time.Hour), 1)
			for _, rejected := range []bool{false, true} {
				ctx, cancel := context.WithTimeout(a.ctx, time.Second)
				if err := call(ctx); strings.Contains(fmt.Sprint(err), "calls per second") != rejected {
					d.t.Errorf("%s, with an empty bucket: %v: %v", what, rejected, err)
				}
				cancel()
			}
		}
	})
}

func TestRelay_followersLeaveRoom(t *testing.T) {
	var r relay
	begin := func(uid int, follows bool) error {
		return r.begin(slot{jobtree.User{UID: uid}, follows}, "lk1", []string{"lk1"})
	}
	for uid := range maxFollowers {
		if err := begin(1+uid, true); (err == nil) != (uid < maxFollowers-rootFollowers) {
			t.Fatalf("follower %d: %v", 1+uid, err)
		}
	}
	for range rootFollowers {
		if err := begin(0, true); err != nil {
			t.Fatal(err)
		}
	}
	if follower, query := begin(0, true), begin(0, false); !errors.Is(follower, gulmerr.ErrLimit) || query != nil {
		t.Errorf("another follower: %v; a query: %v", follower, query)
	}
}

func TestRelay_userWhoDoesNotRead(t *testing.T) {
	for follows, want := range map[bool]int64{false: 0, true: 2} {
		synctest.Test(t, func(t *testing.T) {
			listener := bufconn.Listen(1 << 16)
			connect := func(string) (*grpc.ClientConn, error) {
				return grpc.NewClient("passthrough:///lk1", grpc.WithTransportCredentials(insecure.NewCredentials()),
					grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }))
			}
			r := relay{calls: transport.NewForwarder(connect)}
			defer r.calls.Close()

			// One server relays to its own endless list.
			var handlers atomic.Int64
			server := grpc.NewServer(grpc.ForceServerCodecV2(transport.Codec()), grpc.UnknownServiceHandler(func(_ any, s grpc.ServerStream) (err error) {
				handlers.Add(1)
				defer handlers.Add(-1)
				if method, _ := grpc.MethodFromServerStream(s); method == "/test/Relay" {
					return r.call(s.Context(), slot{follows: follows}, "lk1", func(ctx context.Context, conn *grpc.ClientConn) error {
						return receiveAll(ctx, conn, "/test/List", &gulmv1.LocksRequest{}, func(reply *transport.Frame) error { return s.SendMsg(reply) })
					})
				}
				for err == nil {
					err = s.SendMsg(&gulmv1.Resource{Name: make([]byte, 1<<16)})
				}
				return err
			}))
			go func() { _ = server.Serve(listener) }()
			defer server.Stop()

			user, err := connect("")
			if err != nil {
				t.Fatal(err)
			}
			defer user.Close()
			if _, err := user.NewStream(t.Context(), &grpc.StreamDesc{ServerStreams: true}, "/test/Relay"); err != nil {
				t.Fatal(err)
			}
			time.Sleep(relayTimeout - time.Second)
			before := handlers.Load()
			time.Sleep(2 * time.Second)
			if after := handlers.Load(); before != 2 || after != want {
				t.Errorf("follows %t: %d calls before the timeout, %d after it", follows, before, after)
			}
		})
	}
}

//go:build e2e

package server_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/gulmtest"
)

// holdMany takes locks with long names, in a lockspace that every node may see.
func (r *raw) holdMany(count uint64) {
	r.t.Helper()
	space := r.do(&gulmv1.Request{Op: gulmv1.Op_OP_JOIN, Name: []byte("jobs"), Policy: gulmv1.Policy_POLICY_LEASE, LeaseMs: 3_600_000})[0].GetNumber()
	var requests []*gulmv1.Request
	for i := range count {
		requests = append(requests, &gulmv1.Request{
			Op: gulmv1.Op_OP_LOCK, Lock: i + 1, Lockspace: space, Name: fmt.Appendf(nil, "%d-%0200d", r.session, i), Mode: gulmv1.Mode_MODE_PR,
		})
	}
	for batch := range slices.Chunk(requests, 500) {
		if err := r.stream.Send(&gulmv1.SessionRequest{Confirmed: r.seq}); err != nil {
			r.t.Fatal(err)
		}
		r.do(batch...)
	}
}

// slowLister connects with a small window, so that the server waits for a caller that does not read.
func (s *singleServer) slowLister(who string) gulmv1.AdminServiceClient {
	creds := credentials.NewTLS(&tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{s.ca.issue("gulm://safe/" + who)}, InsecureSkipVerify: true})
	conn, err := grpc.NewClient("passthrough:///lk1:40040", grpc.WithTransportCredentials(creds),
		grpc.WithContextDialer(s.net.Host("caller").Dialer()), grpc.WithStaticStreamWindowSize(1<<16))
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = conn.Close() })
	return gulmv1.NewAdminServiceClient(conn)
}

// countListed reads a list to its end.
func countListed(stream gulmv1.AdminService_LocksClient) (count int, err error) {
	for {
		reply, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return count, nil
		} else if err != nil {
			return count, err
		}
		count += len(reply.GetResources())
	}
}

func TestLocks_nodesThatDoNotRead(t *testing.T) {
	const held = 2000
	single(t, nil, func(t *testing.T, s *singleServer) {
		r := &raw{t: t, conn: s.as(s.ca.issue("gulm://safe/node/n1")), loginID: slices.Repeat([]byte{1}, 16)}
		reply, err := gulmv1.NewCoreServiceClient(r.conn).Login(t.Context(), &gulmv1.LoginRequest{Cluster: "safe", Node: "n1", BootId: "b", LoginId: r.loginID})
		if err != nil {
			t.Fatal(err)
		}
		r.session = reply.GetSession()
		r.attach(0)
		r.holdMany(held)

		open := func(ctx context.Context, who string) gulmv1.AdminService_LocksClient {
			stream, err := s.slowLister(who).Locks(ctx, &gulmv1.LocksRequest{})
			if err != nil {
				t.Fatal(err)
			}
			synctest.Sleep(20 * time.Millisecond)
			return stream
		}
		lists := func(who string, want bool) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
			defer cancel()
			if count, err := countListed(open(ctx, who)); (err == nil) != want || want != (count == held) {
				t.Errorf("%s: %d resources, %v; want %v", who, count, err, want)
			}
		}

		pager := open(t.Context(), "admin/alice")
		stalled, giveUp := context.WithCancel(t.Context())
		defer giveUp()
		for range 8 {
			open(stalled, "node/n1")
		}
		lists("node/n1", false)
		lists("node/n2", true)
		for i := range 6 {
			open(stalled, fmt.Sprint("node/web", i))
		}
		lists("node/n2", false)
		lists("admin/alice", true)

		waiting := open(t.Context(), "node/n2")
		giveUp()
		time.Sleep(time.Minute)
		for _, stream := range []gulmv1.AdminService_LocksClient{waiting, pager} {
			if count, err := countListed(stream); count != held || err != nil {
				t.Errorf("slow reader: %d resources, %v", count, err)
			}
		}
	})
}

func TestSettled_notListedForPrograms(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: 1}, func(t *testing.T, w *world) {
		daemon := w.login("n1", w.Master())
		program := w.login("n1", w.Master(), func(req *gulmv1.LoginRequest) {
			req.LoginId, req.Program = []byte("0123456789abcdef"), &gulmv1.Program{Daemon: daemon.session, DaemonLoginId: daemon.loginID}
		})
		for want, r := range []*raw{program, daemon} {
			r.attach(0)
			r.holdMany(1)
			if _, err := r.open(t.Context(), &gulmv1.SessionRequest{Attach: &gulmv1.Attach{Session: r.session, LoginId: r.loginID, ListSettled: true}}); err != nil {
				t.Fatal(err)
			}
			// The grant comes either in the list or as a repeated event.
			if m, err := r.stream.Recv(); err != nil || len(m.GetSettled()) != want || len(m.GetEvents()) != 1-want {
				t.Errorf("session %d: %v, %v; want %d settled locks", r.session, m, err, want)
			}
		}
	})
}

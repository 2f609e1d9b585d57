package rpc

import (
	"context"
	"net"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/test/bufconn"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/identity"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/retained"
)

// lead makes a session the leader of an election. Its value is the name of the lockspace.
func (r *rig) lead(a *gulmv1.Attach, join state.Request, name string) {
	r.t.Helper()
	join.Op = state.OpJoin
	r.ask(a, join)
	for sp := range r.snapshot().Locks().Spaces(0) {
		if sp.Name == string(join.Name) {
			r.ask(a, state.Request{
				Op: state.OpLock, Lock: lock.ID(sp.Number), Lockspace: sp.Number, Name: []byte(name), Mode: lock.EX, Announces: true, Announced: join.Name,
			})
		}
	}
}

// serveFollowers returns a function that asks for the value of a leader, on a connection with a certificate.
func (r *rig) serveFollowers() func(certificate, lockspace, name string) (string, error) {
	port := bufconn.Listen(1 << 16)
	go func() { _ = r.Serve(port) }()
	return func(certificate, lockspace, name string) (string, error) {
		own := r.issue(certificate)
		conn, err := grpc.NewClient("passthrough:///lk1",
			grpc.WithTransportCredentials(credentials.NewTLS(identity.Dialing(func() *identity.Credentials { return own }, nil))),
			grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return port.DialContext(ctx) }))
		r.must(err)
		defer func() { _ = conn.Close() }()
		ctx, cancel := context.WithTimeout(r.t.Context(), time.Minute)
		defer cancel()
		stream, err := gulmv1.NewLeaderServiceClient(conn).Watch(ctx)
		r.must(err)
		_ = stream.Send(&gulmv1.LeaderRequest{Lockspace: []byte(lockspace), Name: []byte(name)}) // Recv returns the reason of a failure
		reply, err := stream.Recv()
		return string(reply.GetValue()), err
	}
}

// A job that has said nothing about a value may be a leader that has outlasted an upgrade.
func TestLeader_IsUnsureOfAJobWithoutAnAnnouncement(t *testing.T) {
	for _, announces := range []bool{false, true} {
		withRig(t, func(t *testing.T, r *rig) {
			login := loginOf("n1", 1)
			login.Job = gulmv1.JobWait_JOB_WAIT_UNLIMITED
			job := r.login(login)
			r.ask(job, state.Request{Op: state.OpJoin, Name: []byte("jobs")})
			for sp := range r.snapshot().Locks().Spaces(0) {
				r.ask(job, state.Request{Op: state.OpLock, Lock: 1, Lockspace: sp.Number, Name: []byte("db"), Mode: lock.EX, Announces: announces})
			}
			r.cfg.Machine.View(func(s *state.State) {
				if got := s.Leader("jobs", "db"); got.Token != 0 || got.Unsure == announces {
					t.Errorf("with an empty announcement %v: %+v", announces, got)
				}
			})
		})
	}
}

func TestLeader_RemovedMachinesSeeOnlyLeases(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		follow := r.serveFollowers()
		r.lead(r.login(loginOf("n1", 1)), state.Request{Name: []byte("fenced")}, "db")
		r.lead(r.login(loginOf("n2", 1)), state.Request{Name: []byte("leased"), Policy: retained.PolicyLease, Lease: 60_000}, "cache")
		for certificate, wantErr := range map[string]error{
			"node/n2": nil, "node/web": nil, "observer/bob": nil, "admin/alice": nil, "server/lk1": nil,
			"node/removed": gulmerr.ErrPermission, "server/removed": gulmerr.ErrPermission,
		} {
			value, err := follow(certificate, "fenced", "db")
			if r.wantErr(certificate, err, wantErr); (value == "fenced") != (wantErr == nil) {
				t.Errorf("%s gets %q", certificate, value)
			}
			if value, err := follow(certificate, "leased", "cache"); value != "leased" {
				t.Errorf("%s gets %q under a lease: %v", certificate, value, err)
			}
		}
	})
}

//go:build e2e

package main

import (
	"context"
	"crypto/rand"
	"errors"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// checkClientReleases: a migrated cluster rejects the old binary without a fence, and serves later programs that have their
// own gRPC code. lk1 is the master.
func checkClientReleases(c *cluster) {
	ctx, cancel := context.WithTimeout(c.t.Context(), proctest.Deadline)
	defer cancel()
	conn, err := grpc.NewClient(c.servers[0], grpc.WithTransportCredentials(insecure.NewCredentials()))
	c.must(err)
	defer conn.Close()
	core := gulmv1.NewCoreServiceClient(conn)
	login := func(req *gulmv1.LoginRequest) *gulmv1.Attach {
		req.Cluster, req.Node, req.BootId, req.LoginId = "old", "late", "first", []byte(rand.Text()[:16])
		reply, err := core.Login(ctx, req)
		c.must(err)
		return &gulmv1.Attach{Session: reply.GetSession(), LoginId: req.GetLoginId()}
	}
	attach := func(what string, a *gulmv1.Attach, want error) {
		stream, err := gulmv1.NewLockServiceClient(conn).Session(ctx)
		c.must(err)
		_ = stream.Send(&gulmv1.SessionRequest{Attach: a}) // Recv says why
		if _, err := stream.Recv(); !errors.Is(gulmerr.FromStatus(err), want) {
			c.t.Errorf("%s: %v, want %v", what, err, want)
		}
	}

	daemon := login(&gulmv1.LoginRequest{})
	daemon.Node = "late"
	attach("with Attach.node", daemon, nil)
	program := login(&gulmv1.LoginRequest{Program: &gulmv1.Program{Daemon: daemon.GetSession(), DaemonLoginId: daemon.GetLoginId(), Pid: 1}})
	attach("program of a node daemon", program, nil)
	direct := login(&gulmv1.LoginRequest{Hardware: "name=1"})
	attach("with hardware", direct, nil)
	bare := login(&gulmv1.LoginRequest{})
	attach("like the release", bare, gulmerr.ErrVersion)
	attach("after its rejection", bare, gulmerr.ErrNoSession)
	for _, a := range []*gulmv1.Attach{direct, program, daemon} {
		_, err := core.Logout(ctx, &gulmv1.LogoutRequest{Session: a.GetSession(), LoginId: a.GetLoginId()})
		c.must(err)
	}

	old := c.startOldClient("late")
	c.awaitOutput(old, "(?s)clients of a build before 0.1.0 cannot use this cluster.*failed: .*does not exist")
	old.Exits(1)
	c.awaitTool("new", `late .*logged.out`, "nodelist")
	// On a node that has retained locks it gets no session. checkServed finds them retained.
	c.startOldClient("holder")
}

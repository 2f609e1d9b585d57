//go:build e2e

package noded

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/runcmd"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/transport"
)

// dialSocket connects to a socket of a node daemon.
func (f *farm) dialSocket(node, name string) *grpc.ClientConn {
	path := filepath.Join(f.runDir(node), name)
	f.eventually(name, func() bool { _, err := os.Stat(path); return err == nil })
	conn, err := grpc.NewClient("unix:"+path, grpc.WithTransportCredentials(insecure.NewCredentials()))
	f.Must(err)
	f.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// callEmpty calls a method with an empty request, and returns the error of the first reply.
func callEmpty(ctx context.Context, conn *grpc.ClientConn, method string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, method)
	if err == nil {
		err = stream.SendMsg(&gulmv1.ServersRequest{})
	}
	if err == nil {
		err = stream.RecvMsg(&gulmv1.HoldReply{})
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return gulmerr.FromStatus(err)
}

// newConfinedFarm has the node n1, with a socket for the lockspace jobs.
func newConfinedFarm(t *testing.T) *farm {
	f := newServers(t, 1, "n1")
	f.Must(os.WriteFile(filepath.Join(f.ConfigDir(), SettingsFile), []byte("[[socket]]\nlockspace = \"jobs\"\n"), 0o600))
	f.startNode("n1")
	f.awaitLockspace("n1", "jobs")
	return f
}

// TestRelay_onlyQueries runs in development mode, in which the server would accept every call.
func TestRelay_onlyQueries(t *testing.T) {
	f := newConfinedFarm(t)
	ctx := transport.RelayTo(t.Context(), f.Addresses()[0])
	var methods []string
	for _, m := range gulmv1.AdminService_ServiceDesc.Methods {
		methods = append(methods, m.MethodName)
	}
	for _, m := range gulmv1.AdminService_ServiceDesc.Streams {
		methods = append(methods, m.StreamName)
	}
	for socket, allowed := range map[string]string{
		nodeSocket:            "Status Locks Lockspaces Journals Timeouts Fences Upgrade Events Jobs",
		"lockspace-jobs.sock": "Locks Lockspaces Journals",
	} {
		conn := f.dialSocket("n1", socket)
		for _, method := range methods {
			err := callEmpty(ctx, conn, "/gulm.v1.AdminService/"+method)
			if want := slices.Contains(strings.Fields(allowed), method); want && err != nil || !want && !errors.Is(err, gulmerr.ErrPermission) {
				t.Errorf("%s on %s: %v", method, socket, err)
			}
		}
	}

	elsewhere := transport.RelayTo(t.Context(), f.Machine("lk1").HTTP)
	for _, method := range []string{gulmv1.AdminService_Status_FullMethodName, gulmv1.CoreService_Locate_FullMethodName} {
		if err := callEmpty(elsewhere, f.dialSocket("n1", nodeSocket), method); !errors.Is(err, gulmerr.ErrInvalid) {
			t.Errorf("%s at an address that is no lock server's: %v", method, err)
		}
	}
}

func TestRelay_limits(t *testing.T) {
	var r relay
	admitted := func(uid int) (n int) {
		for r.begin(slot{user: jobtree.User{UID: uid}}, "lk1", []string{"lk1"}) == nil {
			n++
		}
		return n
	}
	if got := []int{admitted(1), admitted(2), admitted(3), admitted(0)}; !slices.Equal(got, []int{24, 24, 0, 8}) {
		t.Errorf("admitted: %v", got)
	}
	for range rootQueries {
		r.end(slot{})
	}
	if r.begin(slot{user: jobtree.User{Lockspace: "jobs"}}, "lk1", []string{"lk1"}) == nil {
		t.Error("root of a container takes what is kept for root")
	}
	r.end(slot{user: jobtree.User{UID: 1}})
	if got := []int{admitted(2), admitted(4)}; !slices.Equal(got, []int{0, 1}) {
		t.Errorf("admitted after one query has ended: %v", got)
	}
}

func TestSocket_showsOnlyItsLockspace(t *testing.T) {
	f := newConfinedFarm(t)
	ctx := transport.RelayTo(t.Context(), f.Addresses()[0])
	f.run("n1", "echo held; read x", "--lockspace", "jobz").reads(t, "held")
	confined := f.dialSocket("n1", "lockspace-jobs.sock")
	_, err := gulmv1.NewAdminServiceClient(confined).Lockspaces(ctx, &gulmv1.LockspacesRequest{Lockspace: "jobs"})
	if !errors.Is(gulmerr.FromStatus(err), gulmerr.ErrNoLockspace) || strings.Contains(err.Error(), "jobz") {
		t.Errorf("before the first job: %v", err)
	}
	f.run("n1", "echo held; read x").reads(t, "held")

	for socket, want := range map[string]string{
		nodeSocket:            "locks [jobs jobz], 2 programs, 2 watched, other lockspace true true",
		"lockspace-jobs.sock": "locks [jobs], 1 programs, 0 watched, other lockspace false false",
	} {
		if got := f.seenOn(ctx, f.dialSocket("n1", socket)); got != want {
			t.Errorf("%s: %s, want %s", socket, got, want)
		}
	}
}

// seenOn summarizes what a socket shows.
func (f *farm) seenOn(ctx context.Context, conn *grpc.ClientConn) string {
	admin, core := gulmv1.NewAdminServiceClient(conn), gulmv1.NewCoreServiceClient(conn)
	stream, err := admin.Locks(ctx, &gulmv1.LocksRequest{})
	f.Must(err)
	locks, err := stream.Recv()
	f.Must(err)
	var spaces []string
	for _, r := range locks.GetResources() {
		spaces = append(spaces, r.GetLockspace())
	}
	slices.Sort(spaces)

	programs := func(nodes ...*gulmv1.Node) (count int) {
		for _, n := range nodes {
			count += len(slices.DeleteFunc(n.GetSessions(), func(s *gulmv1.Session) bool { return s.GetProgram() == nil }))
		}
		return count
	}
	nodes, err := core.Nodes(f.t.Context(), &gulmv1.NodesRequest{})
	f.Must(err)
	watch, err := core.Watch(f.t.Context(), &gulmv1.WatchRequest{})
	f.Must(err)
	watched := 0
	for reply := (*gulmv1.WatchReply)(nil); !reply.GetListed(); watched += programs(reply.GetNode()) {
		reply, err = watch.Recv()
		f.Must(err)
	}
	_, listErr := admin.Lockspaces(ctx, &gulmv1.LockspacesRequest{Lockspace: "jobz"})
	_, membersErr := core.Nodes(ctx, &gulmv1.NodesRequest{Lockspace: []byte("jobz")})
	return fmt.Sprintf("locks %v, %d programs, %d watched, other lockspace %t %t", spaces, programs(nodes.GetNodes()...), watched, listErr == nil, membersErr == nil)
}

func TestRun_namesTheHolder(t *testing.T) {
	f := newFarm(t, 1, "n1", "n2")
	holder := f.run("n1", "echo held; read x")
	holder.reads(t, "held")
	want := fmt.Sprintf("held by node n1 (sh[%d] of %s)", holder.Process.Pid, userName(os.Getuid()))

	if p := f.run("n2", "true", "--wait", "0"); p.ends(t) != runcmd.ExitNotObtained || !strings.Contains(said(p), want) {
		t.Errorf("want %q:\n%s", want, p.Log)
	}
	verbose := f.run("n2", "true", "--verbose")
	f.eventually("the name of the holder", func() bool { return strings.Contains(said(verbose), want) })
	cron := f.run("n2", "true")
	f.eventually("both jobs to wait", func() bool { s, _ := f.Status("lk1"); return s.GetWaiters() == 2 })
	holder.End(syscall.SIGKILL)
	if verbose.ends(t) != 0 || cron.ends(t) != 0 || said(cron) != "" {
		t.Errorf("with --verbose:\n%s\nwithout a terminal:\n%s", verbose.Log, cron.Log)
	}
}

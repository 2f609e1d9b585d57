//go:build e2e

package lockserver

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/internal/service"
	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/identity"
)

// TestCluster starts, restarts and stops three servers.
func TestCluster(t *testing.T) {
	f := newFarm(t, localcluster.Config{})
	master := f.StartServers()

	t.Log("a standby that is stopped logs out")
	standby := f.Standbys(master)[0]
	f.Stop(standby)
	f.WaitServer(master, standby, func(s *gulmv1.ServerStatus) bool { return s.GetLoggedOut() })

	t.Log("and is back when it is started")
	f.StartServer(standby)
	f.WaitServer(master, standby, func(s *gulmv1.ServerStatus) bool { return !s.GetLoggedOut() && s.GetReachable() })
	if got := f.Master(); got != master {
		t.Fatalf("the master was %s, now it is %s", master, got)
	}

	t.Log("a master that is killed is replaced")
	f.Kill(master)
	next := f.Master()
	if next == master {
		t.Fatalf("the dead server %s is master", master)
	}
	t.Log("and follows when it is back")
	f.StartServer(master)
	f.WaitServer(next, master, func(s *gulmv1.ServerStatus) bool { return s.GetReachable() && !s.GetLoggedOut() })
	if got := f.Master(); got != next {
		t.Errorf("the master was %s, now it is %s", next, got)
	}

	t.Log("an operator may shut a server down")
	standby = f.Standbys(next)[0]
	if _, err := f.Admin(standby).Shutdown(t.Context(), &gulmv1.ShutdownRequest{}); err != nil {
		t.Error(err)
	}
	f.Procs[standby].Exits(ExitLeft)
	f.WaitServer(next, standby, func(s *gulmv1.ServerStatus) bool { return s.GetLoggedOut() })
}

// TestSecondServer_IsRejected on the data directory or the address of a running one.
func TestSecondServer_IsRejected(t *testing.T) {
	f := alone(t)
	first := f.Machine(f.StartServers())
	other, err := f.AddMachine("other")
	f.Must(err)
	for want, p := range map[string]*proctest.Command{
		"data directory is in use":       proctest.Start(t, first.ServerCommand("--core-listen", other.Core, "--raft-listen", other.Raft, "--http-listen", other.HTTP)),
		"is lock_gulmd running already?": proctest.Start(t, first.ServerCommand("--data-dir", other.DataDir)),
	} {
		p.Exits(ExitFailed)
		if !strings.Contains(p.Log.String(), want) {
			t.Errorf("want %q, it says:\n%s", want, p.Log)
		}
	}
	f.Stop(first.Name)
}

// TestFence: the master runs the agents of agent_path.
func TestFence(t *testing.T) {
	f := newFarm(t, localcluster.Config{})
	master := f.StartServers()
	f.FailNode(master, "fs01")
	f.WaitLog(f.Procs[master], "agent=fence_record action=off")
	f.WaitLog(f.Procs[master], `fence_record of fence device \"switch\" prints no metadata`) // checked at the start
}

// TestSystemd: systemd is notified when the server takes part, which one of three alone does not,
// and when it stops.
func TestSystemd(t *testing.T) {
	f := newFarm(t, localcluster.Config{})
	path := f.Path("notify")
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if err := conn.SetReadDeadline(time.Now().Add(proctest.Deadline)); err != nil {
		t.Fatal(err)
	}
	next := func(want string) {
		t.Helper()
		buf := make([]byte, 256)
		n, err := conn.Read(buf)
		if err != nil || string(buf[:n]) != want {
			t.Fatalf("%q, %v, want %q", buf[:n], err, want)
		}
	}
	cmd := f.Machine("lk1").ServerCommand()
	// Two of the usual settings come from the environment.
	cmd.Args = slices.DeleteFunc(cmd.Args, func(arg string) bool { return arg == "--development" || arg == "--name" || arg == "lk1" })
	cmd.Env = append(cmd.Env, service.NotifyEnv+"="+path, "GULM_DEVELOPMENT=true", "GULM_NAME=lk1", "GULM_LOG_FORMAT=json")
	p := proctest.Start(t, cmd)
	next("STATUS=waiting for a majority of the lock servers")
	if err := conn.SetReadDeadline(time.Now().Add(time.Second)); err != nil {
		t.Fatal(err)
	}
	if n, err := conn.Read(make([]byte, 256)); err == nil {
		t.Fatalf("%d bytes more while the other servers are down", n)
	}
	if err := conn.SetReadDeadline(time.Now().Add(proctest.Deadline)); err != nil {
		t.Fatal(err)
	}
	f.StartServer("lk2")
	f.StartServer("lk3") // the first start of a cluster needs all
	next("READY=1\nSTATUS=taking part")
	p.Signal(syscall.SIGHUP)
	f.WaitLog(p, "nothing to reload")
	p.Signal(syscall.SIGTERM)
	next("STOPPING=1")
	p.Exits(ExitOK)
	for _, want := range []string{`"msg":"starting"`, `"server":"lk1"`, `"cluster":"farm"`, `"rank":1`, `"core":"` + f.Machine("lk1").Core + `"`, `"msg":"stopped"`} {
		if !strings.Contains(p.Log.String(), want) {
			t.Errorf("the log does not have %s", want)
		}
	}
}

// dialAs returns the operator's client of a server, with another certificate than the operator's.
func (f *farm) dialAs(server string, conf *tls.Config) gulmv1.AdminServiceClient {
	f.T.Helper()
	conn, err := grpc.NewClient("passthrough:///"+f.Machine(server).Core, grpc.WithTransportCredentials(credentials.NewTLS(conf)))
	f.Must(err)
	f.T.Cleanup(func() { _ = conn.Close() })
	return gulmv1.NewAdminServiceClient(conn)
}

// renew gives a server, a node or the operator a new certificate of a CA. The CA file, which all share, then has those trusted.
func (f *farm) renew(role identity.Role, name string, ca *testbed.CA, trusted ...*testbed.CA) *x509.Certificate {
	f.T.Helper()
	pair := ca.Issue(identity.ID{Cluster: f.Name, Role: role, Name: name}.URI())
	testbed.WriteCertificate(f.T, f.Cert(role, name), pair, trusted...)
	return pair.Leaf
}

// TestCertificates takes three servers with certificates through who may do
// what, and through new certificates.
func TestCertificates(t *testing.T) {
	f := newFarm(t, localcluster.Config{TLS: true})
	master := f.StartServers()
	ca := f.ca
	node := ca.Dialer(ca.Issue("gulm://farm/node/fs01"))

	t.Log("a node is no operator")
	admin := f.dialAs(master, node)
	ctx, cancel := context.WithTimeout(t.Context(), proctest.Deadline)
	defer cancel()
	if _, err := admin.Status(ctx, &gulmv1.StatusRequest{}); err != nil {
		t.Errorf("status: %v", err)
	}
	if _, err := admin.Shutdown(ctx, &gulmv1.ShutdownRequest{Force: true}); status.Code(err) != codes.PermissionDenied {
		t.Errorf("shutdown: %v", err)
	}
	if _, err := admin.ForceExpire(ctx, &gulmv1.ForceExpireRequest{Node: "fs01", Reason: "test"}); status.Code(err) != codes.PermissionDenied {
		t.Errorf("force expire: %v", err)
	}

	t.Log("neither a node nor an operator nor a client without certificate can write to the replicated log")
	for who, conf := range map[string]*tls.Config{"node": node, "operator": f.AdminTLS} {
		if err := knock(f.Machine(master).Raft, conf); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("a %s at the raft port: %v", who, err)
		}
	}
	stranger := testbed.NewCA(t)
	if err := knock(f.Machine(master).Raft, ca.Dialer(stranger.Issue("gulm://farm/server/lk2"))); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("a server of another CA at the raft port: %v", err)
	}

	t.Log("a renewed certificate is used without a restart")
	renewed := f.renew(identity.Server, master, ca, ca)
	f.Procs[master].Signal(syscall.SIGHUP)
	f.WaitLog(f.Procs[master], "certificates reloaded")
	conn, err := tls.Dial("tcp", f.Machine(master).Core, withProtocol(f.AdminTLS))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if shown := conn.ConnectionState().PeerCertificates[0]; !shown.Equal(renewed) {
		t.Errorf("certificate %v is shown, want %v", shown.SerialNumber, renewed.SerialNumber)
	}

	t.Log("a standby tells the master that it leaves")
	standby := f.Standbys(master)[0]
	f.Stop(standby)
	f.WaitServer(master, standby, func(s *gulmv1.ServerStatus) bool { return s.GetLoggedOut() })
}

// TestCertificates_newCA moves a running cluster to another CA without a restart.
func TestCertificates_newCA(t *testing.T) {
	f := newFarm(t, localcluster.Config{TLS: true})
	old, next := f.ca, testbed.NewCA(t)
	master := f.StartServers()
	for _, name := range f.Servers { // all servers trust both
		f.renew(identity.Server, name, old, old, next)
	}
	for _, name := range f.Servers { // all certificates are of the new one
		f.renew(identity.Server, name, next, old, next)
	}
	for _, name := range f.Servers { // the old one is gone
		f.renew(identity.Server, name, next, next)
	}
	f.renew(identity.Admin, localcluster.Admin, next, next)

	f.Kill(master)
	second := f.Master()
	t.Log("a server that starts with the new CA is let in")
	f.StartServer(master)
	if got := f.Master(); got != second {
		t.Fatalf("the master was %s, now it is %s", second, got)
	}
	t.Log("a server that started with the old CA believes the new master")
	for _, standby := range f.Standbys(second) {
		if standby == master {
			continue
		}
		f.Stop(standby)
		f.WaitServer(second, standby, func(s *gulmv1.ServerStatus) bool { return s.GetLoggedOut() })
	}
}

func withProtocol(conf *tls.Config) *tls.Config {
	conf = conf.Clone()
	conf.NextProtos = []string{"h2"}
	return conf
}

// knock connects and waits for what the other end says.
func knock(addr string, conf *tls.Config) error {
	conn, err := tls.Dial("tcp", addr, conf)
	if err != nil {
		return err
	}
	defer conn.Close()
	// A peer that lets us in waits for our hello, for 5 s.
	if err := conn.SetReadDeadline(time.Now().Add(4 * time.Second)); err != nil {
		return err
	}
	_, err = io.ReadFull(conn, make([]byte, 1))
	return err
}

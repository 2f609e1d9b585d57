//go:build e2e

package lockserver

import (
	"context"
	"net"
	"syscall"
	"testing"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/dev/localcluster"
)

// TestForward: a node that reaches one lock server only, a standby, has its locks, also when the master is killed.
func TestForward(t *testing.T) {
	f := newFarm(t, localcluster.Config{TLS: true})
	master := f.StartServers()
	standby := f.Standbys(master)[0]
	only := f.Machine(standby).Core
	cfg := f.Machine("fs01").ClientConfig()
	cfg.Servers = []string{only}
	cfg.Dialer = func(ctx context.Context, addr string) (net.Conn, error) {
		if addr != only {
			return nil, syscall.EHOSTUNREACH
		}
		return new(net.Dialer).DialContext(ctx, "tcp", addr)
	}
	node, err := client.Dial(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer node.Close()
	space, err := node.Join(t.Context(), "test", client.JoinOptions{})
	if err != nil {
		t.Fatal(err)
	}
	held, err := space.Lock(t.Context(), "held", client.EX)
	if err != nil {
		t.Fatal(err)
	}
	status, err := f.Status(master)
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range status.GetNodes() {
		if n.GetName() == "fs01" && n.GetSessions()[0].GetForwardedBy() != standby {
			t.Errorf("status says that the stream is forwarded by %q", n.GetSessions()[0].GetForwardedBy())
		}
	}

	f.Procs[master].Signal(syscall.SIGKILL)
	if _, err := space.Lock(t.Context(), "another", client.EX); err != nil {
		t.Fatal(err)
	}
	if err := held.Valid(); err != nil {
		t.Error(err)
	}
	if err := node.Logout(t.Context()); err != nil {
		t.Error(err)
	}
}

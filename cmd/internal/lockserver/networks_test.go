//go:build e2e

package lockserver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/proctest"
)

// twoNetworks makes a farm whose machines have an address in each of two networks, 10.1.0.0/24 and 10.2.0.0/24.
func twoNetworks(t *testing.T, cfg localcluster.Config) *farm {
	cfg.TLS = true
	f := newSerialFarm(t, cfg)
	var nodes strings.Builder
	for i, name := range []string{"lk1", "lk2", "lk3", "fs01"} {
		fmt.Fprintf(&nodes, "  %s { ip_interfaces { a = \"10.1.0.%d\" b = \"10.2.0.%[2]d\" } fence { off { switch { } } } }\n", name, 11+i)
		m := f.Machine(name)
		m.Core = strings.Replace(m.Core, m.IP, fmt.Sprint("10.2.0.", 11+i), 1)
	}
	f.WriteFile("nodes.ccs", "nodes {\n"+nodes.String()+"}\n")
	return f
}

// ip runs the command ip several times.
func ip(t *testing.T, commands ...string) {
	t.Helper()
	for _, args := range commands {
		if out, err := exec.Command("ip", strings.Fields(args)...).CombinedOutput(); err != nil {
			t.Fatalf("ip %s: %v: %s", args, err, out)
		}
	}
}

// addresses returns an ip command for each machine's address in a network.
func addresses(action string, network int) (commands []string) {
	for i := range 4 {
		commands = append(commands, fmt.Sprintf("address %s 10.%d.0.%d/32 dev lo", action, network, 11+i))
	}
	return commands
}

// ranIsolated runs the test again with a network of its own, in which the script must work. It returns false in that run.
func ranIsolated(t *testing.T, script string) bool {
	t.Helper()
	proctest.Long(t)
	const inside = "GULM_TEST_NETWORKS"
	if os.Getenv(inside) != "" {
		return false
	}
	t.Parallel()
	needNamespaces(t, script)
	cmd := isolated(os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v")
	cmd.Env = append(os.Environ(), inside+"=yes")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v:\n%s", err, out)
	}
	return true
}

// TestNetworks_LossOfOne: the loss of one of two networks costs neither a lock nor the master. The log and the status
// say which addresses do not answer.
func TestNetworks_LossOfOne(t *testing.T) {
	if ranIsolated(t, "ip link add dead type veth peer name end") {
		return
	}

	ip(t, "link set lo up", "link add dead type veth peer name end", "link set dead up", "link set end up")
	ip(t, append(addresses("add", 1), addresses("add", 2)...)...)
	f := twoNetworks(t, localcluster.Config{Settings: "heartbeat_rate = 2.0", ServerArgs: quickElections})
	master := f.StartServers()
	before, err := f.Status(master)
	if err != nil {
		t.Fatal(err)
	}

	cfg := f.Machine("fs01").ClientConfig()
	for i := range 2 { // the node is given the third server's address in the second network
		cfg.Servers[i] = strings.Replace(cfg.Servers[i], "10.2.", "10.1.", 1)
	}
	node, err := client.Dial(t.Context(), cfg)
	f.Must(err)
	defer node.Close()
	space, err := node.Join(t.Context(), "test", client.JoinOptions{})
	if err != nil {
		t.Fatal(err)
	}
	lost := node.Lost()

	// What is sent to the first network gets no answer from now on.
	ip(t, append(addresses("delete", 1), "route add 10.1.0.0/24 dev dead")...)
	cut := time.Now()
	for time.Since(cut) < 2*node.Expiry() {
		ctx, cancel := context.WithTimeout(t.Context(), node.Expiry())
		l, err := space.Lock(ctx, "another", client.EX)
		cancel()
		if err != nil {
			t.Fatalf("%v after the loss of a network: %v", time.Since(cut), err)
		}
		if err := l.Unlock(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(50 * time.Millisecond)
	}
	select {
	case <-lost:
		t.Error("locks were in doubt")
	default:
	}
	proctest.Eventually(f.T, func() string {
		s, err := f.Status(master)
		if err != nil {
			return err.Error()
		}
		if s.GetTerm() != before.GetTerm() {
			t.Fatalf("term %d became %d with the loss of a network", before.GetTerm(), s.GetTerm())
		}
		if text := strings.Join(s.GetWaitingFor(), "\n"); strings.Count(text, "but on another address") < 2 {
			return "status does not name the addresses: " + text
		}
		return ""
	})
	f.WaitLog(f.Procs[master], "lock server does not answer on one of its addresses")

	ip(t, append(addresses("add", 1), "route delete 10.1.0.0/24 dev dead")...)
	f.WaitLog(f.Procs[master], "lock server answers on this address again")
}

// TestListen: a server listens on all its addresses, also on one that comes later, but not if the machine has none of them.
func TestListen(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	l, err := listen(log, "127.0.0.51:0,198.51.100.1:0,127.0.0.52:0")
	if err != nil {
		t.Fatal(err)
	}
	for _, one := range l.all {
		if one.Addr().(*net.TCPAddr).IP.To4()[0] != 127 {
			continue
		}
		asked, err := net.Dial("tcp", one.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		conn, err := l.Accept()
		if err != nil || conn.RemoteAddr().String() != asked.LocalAddr().String() {
			t.Errorf("%v: %v, %v", one.Addr(), conn, err)
		}
		_, _ = asked.Close(), conn.Close()
	}
	if err := l.Close(); err != nil {
		t.Error(err)
	}
	if _, err := l.Accept(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("after Close: %v", err)
	}
	if _, err := listen(log, "198.51.100.1:0,198.51.100.2:0"); !addressMissing(err) {
		t.Errorf("without any address: %v", err)
	}
}

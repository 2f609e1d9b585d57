package dlm

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client/machine"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/timing"
)

// pings is what a machine knows of the others.
type pings struct {
	// blocked are the nodes whose answers to pings do not arrive.
	blocked []int
	// cut is a network without answers, 0 for none.
	cut int
	// held: the machine stands still during the next round for this time.
	held time.Duration
	// silent is what the daemon said last.
	silent []machine.SilentPeer
}

func (m *testMachine) Ping(ctx context.Context, addresses []netip.Addr, within time.Duration) (answered []netip.Addr, err error) {
	m.w.mu.Lock()
	held := m.pings.held
	m.pings.held = 0
	for n, other := range m.w.machines {
		for i, address := range m.w.addresses(n) {
			ip := netip.MustParseAddr(address)
			if !other.dead && slices.Contains(addresses, ip) && !slices.Contains(m.pings.blocked, n) && (m.w.pingsPass || !m.w.isBroken(m.number, n)) && i+1 != m.pings.cut {
				answered = append(answered, ip)
			}
		}
	}
	m.w.mu.Unlock()
	if held > 0 {
		time.Sleep(held)
		return nil, nil
	}
	if len(answered) < len(addresses) {
		timing.Sleep(ctx, within)
	}
	return answered, nil
}

func (m *testMachine) ShowSilentPeers(peers []machine.SilentPeer) {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	m.pings.silent = peers
}

func (m *testMachine) ShowKernelUses(uses map[string]string, oldGFS2 bool) {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	m.uses, m.oldGFS2 = uses, oldGFS2
}

func (m *testMachine) ShowKernelStorage(storage map[string]*gulmv1.KernelStorage) {
	m.change(func() { m.storage = storage })
}

// block stops the answers of nodes, and of no others.
func (m *testMachine) block(nodes ...int) {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	m.pings.blocked = nodes
}

// checkSilent reports a daemon that says something else than that these nodes are silent. It returns what that says.
func (m *testMachine) checkSilent(want ...int) []machine.SilentPeer {
	m.w.t.Helper()
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	var got []int
	for _, p := range m.pings.silent {
		got = append(got, p.Number)
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		m.w.t.Fatalf("node %d finds %v silent, want %v", m.number, got, want)
	}
	return m.pings.silent
}

func TestPeers_Silent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 4)
		w.startAll()
		first := w.machines[1]
		first.block(3) // from the beginning
		for n := 1; n <= 3; n++ {
			w.machines[n].mount("data")
		}
		time.Sleep(time.Minute)
		first.checkSilent()

		first.block(2, 3, 4)
		began := time.Now()
		time.Sleep(10 * time.Second)
		if p := first.checkSilent(2)[0]; p.Awaited || p.Incarnation != 1 || !slices.Equal(p.Addresses, []string{"10.0.0.2"}) ||
			p.Silent > time.Since(began) || p.Silent < time.Since(began)-2*pingPeriod {
			t.Errorf("after %v: %+v", time.Since(began), p)
		}
		w.mu.Lock()
		first.files["/proc/net/tcp"] = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode\n" +
			"   1: 0100000A:C1F4 0200000A:5248 01 00000040:00000000 01:00000123 00000003     0        0 1234 2 0000000000000000 20 4 30 10 -1\n"
		w.mu.Unlock()
		time.Sleep(time.Second)
		if !first.checkSilent(2)[0].Awaited {
			t.Error("the kernel sends to node 2 again, and is not said to wait for it")
		}

		// The next process knows that node 2 has answered, and begins to count.
		first.daemon.Close()
		first.start()
		time.Sleep(5 * time.Second)
		first.checkSilent(2)
		first.block()
		time.Sleep(2 * time.Second)
		first.checkSilent()

		// The time for which this machine stood still does not count.
		w.mu.Lock()
		first.pings.held = time.Minute
		w.mu.Unlock()
		time.Sleep(time.Minute + pingPeriod/2)
		first.block(2, 3)
		time.Sleep(lostAnswers - pingPeriod/2)
		first.checkSilent()

		// Who is no member any more, or again, has to answer first.
		w.machines[2].umount("data")
		time.Sleep(10 * time.Second)
		first.checkSilent(3)
		w.machines[2].mount("data")
		time.Sleep(10 * time.Second)
		first.checkSilent(3)
	})
}

// TestPeers_OneNetwork: the loss of one of two networks is told, and no member is silent.
func TestPeers_OneNetwork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 2)
		w.networks = 2
		w.startAll()
		first := w.machines[1]
		first.mount("data")
		w.machines[2].mount("data")
		time.Sleep(time.Minute)
		first.checkSilent()
		first.cut(2)
		time.Sleep(10 * time.Second)
		if p := first.checkSilent(2)[0]; p.Silent != 0 || !slices.Equal(p.Addresses, []string{"10.1.0.2"}) {
			t.Errorf("without one network: %+v", p)
		}
		first.block(2)
		time.Sleep(10 * time.Second)
		if p := first.checkSilent(2)[0]; p.Silent < 9*time.Second || p.Silent > 10*time.Second || len(p.Addresses) != 2 {
			t.Errorf("without any: %+v", p)
		}
		first.block()
		first.cut(0)
		time.Sleep(time.Second)
		first.checkSilent()
	})
}

// cut stops the answers of one network.
func (m *testMachine) cut(network int) {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	m.pings.cut = network
}

// checkProtocol reports a kernel that was told another protocol, or other addresses of its node.
func (m *testMachine) checkProtocol(want string) {
	m.w.t.Helper()
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	addresses := ""
	for _, address := range m.w.addresses(m.number) {
		addresses += sockaddr(netip.MustParseAddr(address))
	}
	if got := m.files[cluster+"/protocol"]; got != want || m.files[fmt.Sprint(comms, "/", m.number, "/addr")] != addresses {
		m.w.t.Errorf("node %d has protocol %q, want %q, or other addresses", m.number, got, want)
	}
}

// TestProtocol_Follows: the kernel gets another protocol when it has no lockspace. A node that has mounted with the old
// one is refused until then.
func TestProtocol_Follows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 2)
		w.startAll()
		first, second := w.machines[1], w.machines[2]
		first.mount("data")
		first.checkProtocol("0")
		w.mu.Lock()
		w.networks = 2
		w.mu.Unlock()
		time.Sleep(time.Second)
		second.checkProtocol("1")
		first.umount("data")
		time.Sleep(time.Second)
		first.checkProtocol("1")
		first.mount("data")
		second.mount("data")
		w.checkMembers("data", 1, 2)

		first.umount("data")
		second.umount("data")
		w.mu.Lock()
		w.networks = 1
		w.mu.Unlock()
		second.refused = "-113"
		second.ask("data", "online") // before the daemon has looked
		time.Sleep(time.Second)
		first.checkProtocol("0")
		second.checkProtocol("0")
		second.refused = ""
		second.mount("data")
	})
}

func TestParseConnection(t *testing.T) {
	for line, want := range map[string]string{
		"   1: 0100000A:C1F4 0200000A:5248 01 00000040:00000000 01:00000123 00000003 0 0 1234":                                                   "10.0.0.2 true true",
		"   1: 0100000A:5248 0200000A:C1F4 02 00000040:00000000 01:00000123 00000001 0 0 1234":                                                   "10.0.0.2 false true",
		"   1: 0100000A:C1F4 0200000A:5248 01 00000000:00000000 00:00000000 00000000 0 0 1234":                                                   "10.0.0.2 true false",
		"   1: 0100000A:C1F4 0200000A:5249 01 00000040:00000000 01:00000123 00000003 0 0 1234":                                                   "",
		"  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode":                                       "",
		"   1: 000080FE00000000000000000100000A:5248 000080FE00000000000000000200000A:C1F4 01 00000040:00000000 01:00000123 00000003 0 0 1234 2": "fe80::a00:2 true true",
	} {
		got, conn := "", parseConnection(line)
		for _, ip := range conn.addresses {
			got += fmt.Sprint(ip, conn.established, conn.unacknowledged)
		}
		if got != want {
			t.Errorf("%s: %q, want %q", line, got, want)
		}
	}
}

func TestParseAssociation(t *testing.T) {
	const begin, end = "0000000000000000 0000000000000000 1   1   3  0      2 ", " 10.1.0.1  10.2.0.1 <-> *10.1.0.2  10.2.0.2 \t    7500    10    10   10    0    0        0        1        0   212992   212992"
	for middle, want := range map[string]string{
		"     372        0       0  4321 21064 45678 ": "[10.1.0.2 10.2.0.2] true true",
		"     372        0       0  4321 45678 21064 ": "[10.1.0.2 10.2.0.2] true true",
		"       0        0       0  4321 21064 45678 ": "[10.1.0.2 10.2.0.2] true false",
		"     372        0       0  4321 21065 45678 ": "[] false false",
	} {
		conn := parseAssociation(begin + middle + end)
		if got := fmt.Sprint(conn.addresses, conn.established, conn.unacknowledged); got != want {
			t.Errorf("%s: %s, want %s", middle, got, want)
		}
	}
	if got := parseAssociation(" ASSOC     SOCK   STY SST ST HBKT ASSOC-ID TX_QUEUE RX_QUEUE UID INODE LPORT RPORT LADDRS <-> RADDRS HBINT INS"); got.addresses != nil {
		t.Errorf("the head of the table is taken for %v", got)
	}
}

// TestLinux_Ping asks this machine itself.
func TestLinux_Ping(t *testing.T) {
	all := []netip.Addr{netip.MustParseAddr("127.0.0.1"), netip.MustParseAddr("127.0.0.2"), netip.MustParseAddr("::1")}
	answered, err := Linux{}.Ping(t.Context(), all, 5*time.Second)
	if err != nil {
		proctest.Missing(t, "raw sockets (CAP_NET_RAW) for IPv4 and IPv6: %v", err)
	}
	if len(answered) != len(all) {
		t.Errorf("%v answered", answered)
	}
}

// TestJoin_WithoutPath: a node that does not reach a member cannot join, and the others go on.
func TestJoin_WithoutPath(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 3)
		w.startAll()
		w.machines[1].mount("data")
		w.machines[2].mount("data")
		third := w.machines[3]
		w.setPath(2, 3, true)
		third.refused = "-113"
		third.ask("data", "online")
		w.checkMembers("data", 1, 2)
		if names := third.daemon.Lockspaces(); len(names) > 0 {
			t.Errorf("node 3 still has %v", names)
		}
		w.setPath(2, 3, false)
		third.refused = ""
		third.mount("data")
		w.checkMembers("data", 1, 2, 3)
	})
}

// TestLinux_CheckPort asks this machine itself, where no connection may arrive.
func TestLinux_CheckPort(t *testing.T) {
	for _, address := range []string{"127.0.0.1", "::1"} {
		ip := netip.MustParseAddr(address)
		err := Linux{}.CheckPort(t.Context(), machine.DLMOverTCP, ip, 5*time.Second)
		if errors.Is(err, os.ErrPermission) {
			proctest.Missing(t, "raw sockets (CAP_NET_RAW) for IPv4 and IPv6: %v", err)
		}
		if err == nil || !strings.Contains(err.Error(), "refused") {
			t.Errorf("nothing listens at %s: %v", address, err)
		}
		l, err := net.Listen("tcp", netip.AddrPortFrom(ip, Port).String())
		if err != nil {
			t.Fatal(err)
		}
		if err := (Linux{}).CheckPort(t.Context(), machine.DLMOverTCP, ip, 5*time.Second); err != nil {
			t.Error(err)
		}
		_ = l.(*net.TCPListener).SetDeadline(time.Now().Add(100 * time.Millisecond))
		if _, err := l.Accept(); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("a connection has arrived, or: %v", err)
		}
		_ = l.Close()
	}
}

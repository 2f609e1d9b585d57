//go:build e2e

package central

import (
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os/exec"
	"runtime"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/cmd/proctest"
)

// enterNewNetwork moves the calling goroutine, with the sockets and processes that it creates, into a network namespace of its own.
func enterNewNetwork(t *testing.T) {
	ip := proctest.Need(t, "ip")
	runtime.LockOSThread() // never unlocked, so the thread exits with the test
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		proctest.Missing(t, "permission to create a network namespace: %v", err)
	}
	if out, err := exec.Command(ip, "link", "set", "lo", "up").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

// connects reports whether a socket of one user reaches a listener of another. A socket belongs to the thread's file system user.
func connects(t *testing.T, from, to int, limit time.Duration) bool {
	t.Helper()
	become := func(uid int) {
		if err := unix.Setfsuid(uid); err != nil {
			t.Fatal(err)
		}
	}
	defer become(0)
	become(to)
	l, err := net.Listen("tcp4", netip.AddrPortFrom(Address(1), 21064).String())
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	become(from)
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: Address(2).AsSlice()}, Timeout: limit} // the kernel binds its own address, too
	conn, err := dialer.Dial("tcp4", l.Addr().String())
	if err != nil {
		return false
	}
	// A reset leaves no socket behind that would keep the next user from the port.
	_ = conn.(*net.TCPConn).SetLinger(0)
	_ = conn.Close()
	return true
}

// TestFilter_WithNftables is the contract of the double in filter_test.go.
func TestFilter_WithNftables(t *testing.T) {
	proctest.Long(t)
	proctest.Need(t, "/usr/sbin/nft")
	enterNewNetwork(t)
	const root, user = 0, 65534
	check := func(when string, isOpen bool) {
		t.Helper()
		limit := map[bool]time.Duration{true: time.Minute, false: 300 * time.Millisecond}
		for _, c := range []struct {
			from, to int
			want     bool
		}{{user, root, isOpen}, {root, user, isOpen}, {root, root, true}} {
			if got := connects(t, c.from, c.to, limit[c.want]); got != c.want {
				t.Errorf("%s: user %d connects to user %d: %v, want %v", when, c.from, c.to, got, c.want)
			}
		}
	}

	f := NewFilter(21064, slog.New(slog.DiscardHandler))
	f.CoverMaster()
	for _, round := range []string{"first load", "reload of the firewall"} {
		if err := nft(t.Context(), "flush ruleset"); err != nil {
			t.Fatal(err)
		}
		check("before the "+round, true)
		for range 2 { // the second call finds the table in place
			if err := f.keep(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		check("after the "+round, false)
	}

	for change, isOwn := range map[string]bool{
		"add table inet other; add chain inet other output; add rule inet other output accept": false,
		"insert rule inet gulm_dlm output accept":                                              true,
		"flush chain inet gulm_dlm output":                                                     true,
		"add table inet gulm_dlm { flags dormant; }":                                           true,
		"add chain inet gulm_dlm output { policy drop; }":                                      true,
		"add chain inet gulm_dlm another":                                                      true,
	} {
		if err := nft(t.Context(), change); err != nil {
			t.Fatal(err)
		}
		if f.isInPlace(&f.ports) == isOwn || !f.isInPlace(&f.master) {
			t.Errorf("%s: want a change of the table for the port: %v, and none of the master's", change, isOwn)
		}
		if err := f.keep(t.Context()); err != nil || !f.isInPlace(&f.ports) {
			t.Fatalf("%s: the table is not restored: %v", change, err)
		}
	}
}

// asUser calls f, whose sockets belong to a user.
func asUser(t *testing.T, uid int, f func()) {
	t.Helper()
	if err := unix.Setfsuid(uid); err != nil {
		t.Fatal(err)
	}
	f()
	if err := unix.Setfsuid(0); err != nil {
		t.Fatal(err)
	}
}

// opens reports whether the first packet of a user's connection passes the filter. A raw socket learns that at once, and needs no
// SCTP in the kernel.
func opens(t *testing.T, uid, protocol int, to netip.AddrPort) bool {
	t.Helper()
	packet := make([]byte, 32)
	binary.BigEndian.PutUint16(packet[2:], to.Port())
	packet[12], packet[13] = 5<<4, 2 // for TCP: the header's length, and SYN
	network := map[bool]string{true: "ip4", false: "ip6"}[to.Addr().Is4()]
	var conn net.Conn
	var err error
	asUser(t, uid, func() { conn, err = net.Dial(fmt.Sprint(network, ":", protocol), to.Addr().String()) })
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err = conn.Write(packet); err != nil && !errors.Is(err, unix.EPERM) {
		t.Fatal(err)
	}
	return err == nil
}

// TestFilter_PortOfAllAddresses has the rules of the default mode. The addresses are added after those were loaded.
func TestFilter_PortOfAllAddresses(t *testing.T) {
	proctest.Long(t)
	proctest.Need(t, "/usr/sbin/nft")
	enterNewNetwork(t)
	const root, user, port = 0, 65534, 21064
	if err := NewFilter(port, slog.New(slog.DiscardHandler)).keep(t.Context()); err != nil {
		t.Fatal(err)
	}
	setup := exec.Command("ip", "-batch", "-")
	setup.Stdin = strings.NewReader(`link add name own type veth peer name other
		link set own up
		link set other up
		address add 192.0.2.1/24 dev own
		address add 2001:db8::1/64 dev own nodad`)
	if out, err := setup.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	for _, text := range []string{"127.0.0.1", "::1", "192.0.2.1", "192.0.2.2", "2001:db8::1", "2001:db8::2"} {
		dlm, another := netip.AddrPortFrom(netip.MustParseAddr(text), port), netip.AddrPortFrom(netip.MustParseAddr(text), port+1)
		for _, protocol := range []int{unix.IPPROTO_TCP, unix.IPPROTO_SCTP} {
			got := [...]bool{opens(t, user, protocol, dlm), opens(t, root, protocol, dlm), opens(t, user, protocol, another)}
			if want := [...]bool{false, true, true}; got != want {
				t.Errorf("protocol %d to %s: a user, root, and a user to another port pass: %v, want %v", protocol, text, got, want)
			}
		}
	}

	// The sockets of MPTCP's subflows are the kernel's.
	l, err := net.Listen("tcp", netip.AddrPortFrom(netip.MustParseAddr("192.0.2.1"), port).String())
	if err != nil {
		t.Fatal(err)
	}
	for _, multipath := range []bool{false, true} {
		dialer := net.Dialer{Timeout: 300 * time.Millisecond}
		dialer.SetMultipathTCP(multipath)
		asUser(t, user, func() {
			if conn, err := dialer.Dial("tcp", l.Addr().String()); err == nil {
				_ = conn.Close()
				t.Errorf("a user has connected, with MPTCP: %v", multipath)
			}
		})
	}
	_ = l.Close()

	// A user's server answers a client that has this port by chance.
	asUser(t, user, func() { l, err = net.Listen("tcp", "192.0.2.1:0") })
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	conn, err := (&net.Dialer{LocalAddr: &net.TCPAddr{Port: port}, Timeout: time.Minute}).Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	_ = conn.Close()
}

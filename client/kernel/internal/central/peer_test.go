package central

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/host"
)

func TestCheckOwner(t *testing.T) {
	peer, own := netip.AddrPortFrom(Address(2), 40000), netip.AddrPortFrom(Address(1), 21064)
	line := func(from, to netip.AddrPort, state string, user, inode int) string {
		return fmt.Sprintf("   0: %s %s %s 00000000:00000000 00:00000000 00000000 %5d 0 %d 1\n", tableAddress(from), tableAddress(to), state, user, inode)
	}
	others := "  sl  local_address rem_address\n" + line(own, peer, "01", 0, 5) + line(peer, netip.AddrPortFrom(Address(3), 21064), "01", 0, 6)
	for _, x := range []struct{ line, want string }{
		{line(peer, own, "01", 0, 7), "<nil>"},
		{line(peer, own, "01", 65534, 7), "user 65534"},
		{line(peer, own, "01", 0, 0), "closed"},
		{line(peer, own, "05", 0, 0), "closed"},
		{line(peer, own, "04", 0, 7), "closed"},
		{"", "not in the table"},
	} {
		if err := checkOwner(strings.NewReader(others+x.line), peer, own); !strings.Contains(fmt.Sprint(err), x.want) {
			t.Errorf("%q: %v, want %s", x.line, err, x.want)
		}
	}
}

// TestListen_ChecksRealSockets: Linux's table has the format and the meaning that checkOwner expects. The story anyuser has the kernel, other
// users and a user namespace.
func TestListen_ChecksRealSockets(t *testing.T) {
	listener, err := Listen(netip.AddrPortFrom(Address(1), 0), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	l := listener.(*kernelListener)
	check := func(from netip.Addr, then func(*net.TCPConn), want string) {
		t.Helper()
		peer, err := net.DialTCP("tcp4", &net.TCPAddr{IP: from.AsSlice()}, l.Addr().(*net.TCPAddr))
		if err != nil {
			t.Fatal(err)
		}
		defer peer.Close()
		conn, err := l.Listener.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		then(peer)
		// The reason may change while Linux ends a connection, or skips a line. What must be rejected is rejected at once.
		proctest.Eventually(t, func() string {
			switch err := l.check(conn); {
			case strings.Contains(fmt.Sprint(err), want):
			case err == nil:
				t.Errorf("accepted, want %s", want)
			default:
				return fmt.Sprintf("%v, want %s", err, want)
			}
			return ""
		})
	}
	open, want := func(*net.TCPConn) {}, "<nil>"
	if os.Geteuid() != 0 {
		want = fmt.Sprint("user ", os.Geteuid())
	}
	check(Address(2), open, want)
	check(netip.MustParseAddr("127.0.0.1"), open, "address of a member")
	check(Address(2), func(c *net.TCPConn) { _ = c.Close() }, "closed")
	check(Address(2), func(c *net.TCPConn) { _ = c.SetLinger(0); _ = c.Close() }, "not in the table")
	l.sockets = filepath.Join(t.TempDir(), "missing")
	check(Address(2), open, "owner is unknown")
}

// idleListener gets no connection.
type idleListener struct {
	net.Listener
	closed chan struct{}
}

func (l idleListener) Accept() (net.Conn, error) { <-l.closed; return nil, net.ErrClosed }
func (l idleListener) Close() error              { close(l.closed); return nil }

func TestMaster_OpensAPortThatWasTaken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		free, opened := time.Now().Add(time.Minute), make(chan struct{}, 2)
		m := New(Config{Listen: func(int) (net.Listener, error) {
			if time.Now().Before(free) {
				return nil, errors.New("address already in use")
			}
			opened <- struct{}{}
			return idleListener{closed: make(chan struct{})}, nil
		}})
		defer m.Close()
		if first, second := m.Play(Number), m.Play(Number); first == nil || second == nil {
			t.Errorf("errors %v and %v while the port is taken", first, second)
		}
		if time.Sleep(2 * time.Minute); len(opened) != 1 {
			t.Errorf("opened %d times", len(opened))
		}
	})
}

func TestListen_AcceptsOnlyWhatIsChecked(t *testing.T) {
	listener, err := Listen(netip.AddrPortFrom(Address(1), 0), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	l, own := listener.(*kernelListener), listener.Addr().(*net.TCPAddr)
	var table string
	var last netip.AddrPort
	for _, user := range []int{1000, 0} {
		peer, err := net.DialTCP("tcp4", &net.TCPAddr{IP: Address(2).AsSlice()}, own)
		if err != nil {
			t.Fatal(err)
		}
		defer peer.Close()
		last = peer.LocalAddr().(*net.TCPAddr).AddrPort()
		table = fmt.Sprintf("0: %s %s 01 0 0 0 %d 0 7\n%s", tableAddress(last), tableAddress(own.AddrPort()), user, table)
	}
	l.sockets = filepath.Join(t.TempDir(), "tcp")
	if err := os.WriteFile(l.sockets, []byte(table), 0o600); err != nil {
		t.Fatal(err)
	}
	conn, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if got := conn.RemoteAddr().String(); got != last.String() {
		t.Errorf("accepted %s, want root's %s", got, last)
	}
}

func tableAddress(a netip.AddrPort) string { return host.TableAddress(unmapped(a)) }

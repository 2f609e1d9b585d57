//go:build e2e

package web

import (
	"bufio"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"runtime"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/host"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func listenOn(t *testing.T, host string) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	if err != nil {
		proctest.Missing(t, "the address %s: %v", host, err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l
}

// start serves a port until the test ends.
func start(t *testing.T, p *Port, l net.Listener) {
	var serving sync.WaitGroup
	t.Cleanup(serving.Wait)
	serving.Go(func() { p.serve(t.Context(), l) })
}

// dialAs connects a socket that belongs to a user. The address decides its family, also if it is a mapped one.
func dialAs(t *testing.T, uid int, host string, l net.Listener) *net.TCPConn {
	t.Helper()
	ip, port := netip.MustParseAddr(host), l.Addr().(*net.TCPAddr).Port
	family, to := unix.AF_INET6, unix.Sockaddr(&unix.SockaddrInet6{Addr: ip.As16(), Port: port})
	if ip.Is4() {
		family, to = unix.AF_INET, &unix.SockaddrInet4{Addr: ip.As4(), Port: port}
	}
	runtime.LockOSThread()
	before, _ := unix.SetfsuidRetUid(uid)
	fd, err := unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	during, _ := unix.SetfsuidRetUid(before)
	runtime.UnlockOSThread()
	check(t, err)
	f := os.NewFile(uintptr(fd), "socket")
	defer f.Close()
	if during != uid {
		proctest.Missing(t, "root, to act as user %d", uid)
	}
	for err = unix.EINTR; errors.Is(err, unix.EINTR); {
		err = unix.Connect(fd, to)
	}
	check(t, err)
	conn, err := net.FileConn(f)
	check(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return conn.(*net.TCPConn)
}

func request(path string) string { return "GET " + path + " HTTP/1.1\r\nHost: localhost\r\n\r\n" }

func get(t *testing.T, conn net.Conn, path string) (status int, text string) {
	t.Helper()
	_, err := io.WriteString(conn, request(path))
	check(t, err)
	return readReply(t, conn)
}

func readReply(t *testing.T, conn net.Conn) (status int, text string) {
	t.Helper()
	reply, err := http.ReadResponse(bufio.NewReader(conn), nil)
	check(t, err)
	defer reply.Body.Close()
	body, err := io.ReadAll(reply.Body)
	check(t, err)
	return reply.StatusCode, string(body)
}

func says(text string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, text) })
}

// families has where a port listens, by the address to which a caller connects.
var families = map[string]string{"127.0.0.1": "127.0.0.1", "127.0.0.7": "127.0.0.7", "::1": "::1", "::ffff:127.0.0.1": "127.0.0.1"}

func TestPort_JudgesLocalUsers(t *testing.T) {
	proctest.Long(t)
	const member, stranger = 4711, 4712
	onlyMember := func(_ context.Context, uid uint32) error {
		if uid != member {
			return errors.New("not a member")
		}
		return nil
	}
	for to, host := range families {
		for _, c := range []struct {
			uid       int
			mayView   func(context.Context, uint32) error
			rejection string
		}{
			{0, nil, ""},
			{member, onlyMember, ""},
			{stranger, onlyMember, "not a member"},
			{member, nil, "another user than UID 4711"},
		} {
			l := listenOn(t, host)
			p := New(Config{Address: l.Addr().String(), MayView: c.mayView, Log: slog.New(slog.DiscardHandler)})
			p.Handle("/locks", Viewers, says("payroll"))
			p.Handle("/metrics", Monitors, says("1"))
			p.Handle("/healthz", Public, says("ok"))
			start(t, p, l)
			conn := dialAs(t, c.uid, to, l)
			for _, path := range []string{"/metrics", "/locks", "/healthz", "/locks"} {
				status, text := get(t, conn, path)
				if path != "/locks" || c.rejection == "" {
					if status != http.StatusOK {
						t.Errorf("user %d reads %s at %s: %d %s", c.uid, path, to, status, text)
					}
				} else if status != http.StatusForbidden || !strings.Contains(text, c.rejection) || strings.Contains(text, "payroll") {
					t.Errorf("user %d is not rejected at %s: %d %s", c.uid, to, status, text)
				}
			}
		}
	}
}

// The kernel shows root as the owner of a socket that was closed.
func TestPeerUser_IsUnknownOnceTheSocketIsClosed(t *testing.T) {
	for to, hostname := range families {
		t.Run(to, func(t *testing.T) {
			l := listenOn(t, hostname)
			for name, c := range map[string]struct {
				end  func(*net.TCPConn) error
				want error
			}{
				"open":          {func(*net.TCPConn) error { return nil }, nil},
				"still reading": {(*net.TCPConn).CloseWrite, nil},
				"closed":        {(*net.TCPConn).Close, host.ErrSocketClosed},
				"reset":         {func(c *net.TCPConn) error { return errors.Join(c.SetLinger(0), c.Close()) }, host.ErrNoSocket},
			} {
				peer := dialAs(t, os.Geteuid(), to, l)
				conn, err := l.Accept()
				check(t, err)
				check(t, c.end(peer))
				if uid, err := peerUser(conn); !errors.Is(err, c.want) || err == nil && int(uid) != os.Geteuid() {
					t.Errorf("%s: user %d, %v; want %v", name, uid, err, c.want)
				}
				check(t, conn.Close())
			}
		})
	}
}

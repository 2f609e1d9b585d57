//go:build e2e

package web

import (
	"bufio"
	"context"
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/test/bufconn"

	"lock_gulmd/proto/identity"
)

// memoryPort serves a page in a synctest bubble, whose clock shows whether a caller has waited for a timeout.
func memoryPort(t *testing.T, cfg Config, page http.Handler) (p *Port, dial func() net.Conn) {
	cfg.Log = slog.New(slog.DiscardHandler)
	p, l := New(cfg), bufconn.Listen(1<<12)
	p.Handle("/", Public, page)
	start(t, p, l)
	return p, func() net.Conn {
		conn, err := l.DialContext(context.Background())
		check(t, err)
		t.Cleanup(func() { _ = conn.Close() })
		return conn
	}
}

func serverCredentials(t *testing.T) func() *identity.Credentials {
	ca, err := identity.NewAuthority("farm7", time.Hour)
	check(t, err)
	key, err := identity.NewKey()
	check(t, err)
	cert, err := ca.Issue(identity.ID{Cluster: "farm7", Role: identity.Server, Name: "lk1"}, key.Public(), time.Hour)
	check(t, err)
	cas, err := identity.ParseAuthorities(ca.CAFile())
	check(t, err)
	own := &identity.Credentials{Pair: &tls.Certificate{Certificate: [][]byte{cert.Raw}, PrivateKey: key, Leaf: cert}, Authorities: cas}
	return func() *identity.Credentials { return own }
}

func TestPort_StalledCallersBlockNobody(t *testing.T) {
	for name, c := range map[string]struct {
		sends  string
		useTLS bool
	}{
		"silent":           {"", false},
		"idle":             {"HEAD / HTTP/1.1\r\nHost: localhost\r\n\r\n", false},
		"half a header":    {"GET / HTTP/1.1\r\nHo", false},
		"half a body":      {"GET / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9\r\n\r\nx", false},
		"does not read":    {request("/") + request("/"), false},
		"no handshake":     {"", true},
		"half a handshake": {"\x16\x03\x01\x01\x00\x01", true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cfg := Config{Address: "127.0.0.1:1"}
				if c.useTLS {
					cfg = Config{Address: ":1", Credentials: serverCredentials(t)}
				}
				page := strings.Repeat("x", 1<<14)
				p, dial := memoryPort(t, cfg, says(page))
				began, first := time.Now(), dial()
				for range maxConnections + 50 {
					_, _ = io.WriteString(dial(), c.sends) // it may be displaced already
				}
				synctest.Wait()
				if n, _ := p.waiting.Count(); n != maxConnections {
					t.Errorf("%d connections are kept", n)
				}
				if _, err := first.Read(make([]byte, 1)); err == nil {
					t.Error("the oldest connection is open")
				}

				conn := dial()
				if c.useTLS {
					conn = tls.Client(conn, &tls.Config{InsecureSkipVerify: true})
				}
				if status, text := get(t, conn, "/"); status != http.StatusOK || text != page || !time.Now().Equal(began) {
					t.Errorf("status %d and %d bytes after %v", status, len(text), time.Since(began))
				}
			})
		})
	}
}

func TestPort_StopsReadingLongHeaders(t *testing.T) {
	for size, want := range map[int]int{maxHeaders - 100: http.StatusOK, 2 * maxHeaders: http.StatusRequestHeaderFieldsTooLarge, 16 << 20: http.StatusRequestHeaderFieldsTooLarge} {
		synctest.Test(t, func(t *testing.T) {
			_, dial := memoryPort(t, Config{Address: "127.0.0.1:1"}, says("page"))
			conn, began, sent := dial(), time.Now(), make(chan int)
			go func() {
				n, _ := io.WriteString(conn, "GET / HTTP/1.1\r\nHost: localhost\r\nX: "+strings.Repeat("x", size)+"\r\n\r\n")
				sent <- n
			}()
			synctest.Wait()
			reply, err := http.ReadResponse(bufio.NewReader(conn), nil)
			check(t, err)
			if reply.StatusCode != want || !time.Now().Equal(began) {
				t.Errorf("%d bytes: status %d after %v", size, reply.StatusCode, time.Since(began))
			}
			_ = conn.Close()
			_ = reply.Body.Close()
			if n := <-sent; n > 3*maxHeaders {
				t.Errorf("the port has read %d of %d bytes", n, size)
			}
		})
	}
}

func TestPort_SlowPageIsBoundedAndNotDisplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		begun, finish := 0, make(chan struct{})
		p, dial := memoryPort(t, Config{Address: "127.0.0.1:1"}, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			mu.Lock()
			begun++
			mu.Unlock()
			<-finish
			w.WriteHeader(http.StatusTeapot)
		}))
		var conns []net.Conn
		for range 2 * maxConnections {
			conn := dial()
			_, err := io.WriteString(conn, request("/"))
			check(t, err)
			conns = append(conns, conn)
			synctest.Wait()
		}
		if n, _ := p.waiting.Count(); n != maxConnections || begun != pageTurns {
			t.Errorf("%d requests wait, and %d have begun", n, begun)
		}
		for _, conn := range conns[pageTurns : len(conns)-1] {
			_ = conn.Close()
		}
		synctest.Wait()
		close(finish)
		if status, _ := readReply(t, conns[0]); status != http.StatusTeapot {
			t.Errorf("the first request gets status %d", status)
		}
		if status, _ := readReply(t, conns[len(conns)-1]); status != http.StatusTeapot {
			t.Errorf("the last request gets status %d", status)
		}
	})
}

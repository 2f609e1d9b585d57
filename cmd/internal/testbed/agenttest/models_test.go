//go:build e2e

package agenttest

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
)

// The account of every model.
const (
	username = "fencer"
	password = "example-only"
)

// object is a JSON object.
type object = map[string]any

// deviceAt returns the parameters that all network devices share. The timeouts have to outlast a request that is held
// until all other fences of the site have reached theirs. They cannot be much longer: after a failover the power-on waits
// for a whole timeout.
func deviceAt(addr net.Addr) params {
	ip, port, _ := net.SplitHostPort(addr.String())
	return params{
		"ip": ip, "ipport": port, "username": username, "password": password,
		"timeout": 50, "login_timeout": 45, "shell_timeout": 45, "power_timeout": 45, "power_wait": 0,
	}
}

// serveHTTPS serves an API with a self-signed certificate, as devices have when they are new.
func (s *site) serveHTTPS(api http.Handler) params {
	server := httptest.NewUnstartedServer(api)
	server.Config.ErrorLog = log.New(io.Discard, "", 0) // agents are killed in the middle of a handshake
	server.StartTLS()
	s.t.Cleanup(server.Close)
	p := deviceAt(server.Listener.Addr())
	p["ssl_insecure"] = 1
	return p
}

func reply(w http.ResponseWriter, status int, body object) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(body) // the agent may be dead
}

func hasAccount(r *http.Request) bool {
	user, secret, _ := r.BasicAuth()
	return user == username && secret == password
}

// serveLines answers the one line of each TCP connection. It connects shell scripts to a model.
func (s *site) serveLines(answer func(words []string) string) *net.TCPAddr {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	s.Must(err)
	var serving sync.WaitGroup
	serving.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			serving.Go(func() {
				defer func() { _ = conn.Close() }()
				if line, err := bufio.NewReader(conn).ReadString('\n'); err == nil {
					_, _ = fmt.Fprintln(conn, answer(strings.Fields(line))) // the script may be dead
				}
			})
		}
	})
	s.t.Cleanup(func() {
		_ = listener.Close()
		serving.Wait()
	})
	return listener.Addr().(*net.TCPAddr)
}

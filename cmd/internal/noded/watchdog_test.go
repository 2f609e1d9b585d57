//go:build e2e

package noded

import (
	"bytes"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"lock_gulmd/cmd/proctest"
)

func TestCheck_Watchdog(t *testing.T) {
	dir := t.TempDir()
	pipe := filepath.Join(dir, "pipe") // has no reader, so an open would block
	if err := unix.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	for args, want := range map[string]string{
		"":                                        "",
		"--watchdog-feed-idle":                    "no effect without watchdog",
		"--watchdog=" + os.DevNull:                "will not be armed",
		"--watchdog=" + dir + "/none":             "no such file or directory; the daemon exits",
		"--servers=127.0.0.2 --watchdog=" + pipe:  "named pipe",
		"--watchdog=" + pipe:                      "resets this machine after at most 25s (with the default expiry time), even if it holds no lock",
		"--watchdog-feed-idle --watchdog=" + pipe: "if it has a logged-in application",
	} {
		var out, warnings bytes.Buffer
		status := Main(strings.Fields("--check --development --cluster c --name n --servers 127.0.0.1 --config "+dir+" "+args), &out, &warnings)
		said := warnings.String()
		wantStatus := ExitOK
		if strings.HasSuffix(args, os.DevNull) || strings.HasSuffix(args, "/none") {
			wantStatus = ExitConfig
		}
		if status != wantStatus || !strings.Contains(said, want) || want == "" && said != "" || strings.Contains(args, "--servers") && strings.Contains(said, "one lock server") {
			t.Errorf("%s: status %d, %q; want %q", args, status, said, want)
		}
	}
}

// muxSocket records the connections to a socket in the place of watchdog-mux.
type muxSocket struct {
	mu sync.Mutex
	// got has what each connection has sent, and "$" at its end.
	got []string
}

func listenMux(t *testing.T, path string) *muxSocket {
	t.Helper()
	listener, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	m := &muxSocket{}
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			m.mu.Lock()
			w := muxWriter{m, len(m.got)}
			m.got = append(m.got, "")
			m.mu.Unlock()
			go func() {
				defer conn.Close()
				_, _ = io.Copy(w, io.MultiReader(conn, strings.NewReader("$")))
			}()
		}
	}()
	return m
}

type muxWriter struct {
	socket *muxSocket
	conn   int
}

func (w muxWriter) Write(b []byte) (int, error) {
	w.socket.mu.Lock()
	defer w.socket.mu.Unlock()
	w.socket.got[w.conn] += string(b)
	return len(b), nil
}

// history returns the connections without their feeds, separated by commas, and the number of feeds.
func (m *muxSocket) history() (ends string, feeds int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	all := strings.Join(m.got, ",")
	return strings.ReplaceAll(all, ".", ""), strings.Count(all, ".")
}

// TestSystemd_watchdogMux: the connection outlives a restart, a kill and a refused stop, and ends cleanly with the logout.
func TestSystemd_watchdogMux(t *testing.T) {
	proctest.Long(t)
	needSystemd(t)
	f := newServersWith(t, "heartbeat_rate = 1.0", 1, "n1")
	s := f.bootNode("")
	mux := listenMux(t, f.Path("mux"))
	s.does("set-environment", "GULM_WATCHDOG="+f.Path("mux"))
	s.does("start", unit, "job")
	f.eventually("the program to have the lock", s.logged(s.jobLog, "held"))

	pid := func() string { return s.does("show", "-P", "MainPID", unit) }
	for _, args := range [][]string{{"restart", unit}, {"kill", "-s", "KILL", unit}, {"stop", unit}} {
		before := pid()
		_, _ = s.ctl(args...) // the stop is refused
		f.eventually("the next process", func() bool { state, _ := s.ctl("is-active", unit); return state == "active" && pid() != before })
	}
	_, before := mux.history()
	f.eventually("a feed by the last process", func() bool { _, feeds := mux.history(); return feeds > before })
	if ends, _ := mux.history(); ends != "" {
		t.Fatalf("connections: %q, want one that is open", ends)
	}

	s.does("stop", "job")
	f.eventually("the end of the program's session", s.logged(s.daemonLog, "session of an application has ended"))
	s.does("restart", unit)
	s.does("stop", unit)
	s.does("start", unit)
	s.does("restart", unit)
	s.does("poweroff")
	<-f.procs["systemd"].Exited
	f.eventually("the end of the second connection", func() bool { ends, _ := mux.history(); return strings.Count(ends, "$") > 1 })
	if ends, _ := mux.history(); ends != "V$,V$" {
		t.Errorf("connections: %q, want two that end cleanly", ends)
	}
	f.noneFenced()
}

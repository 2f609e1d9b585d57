package watchdog

import (
	"context"
	"log/slog"
	"net"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client/internal/checktest"
	"lock_gulmd/client/internal/live"
	"lock_gulmd/proto/timing"
)

// muxModel follows the rules of watchdog-mux for one client whose connection systemd keeps.
type muxModel struct {
	// events has what the client writes, and nil when the connection ends.
	events chan []byte
	began  time.Time

	mu sync.Mutex
	// fedAt is when the mux last fed the device, and resetAt when that reset the machine.
	fedAt, resetAt time.Time
}

func startMuxModel(t *testing.T) *muxModel {
	t.Helper()
	m := &muxModel{events: make(chan []byte, 16), began: time.Now(), fedAt: time.Now()}
	go m.run(t.Context())
	return m
}

func (m *muxModel) run(ctx context.Context) {
	heard, last := time.Now(), byte(0)
	for connected, feeding := true, true; ; {
		select {
		case <-ctx.Done():
			return
		case b := <-m.events:
			if b == nil {
				connected, feeding = false, feeding && last == 'V'
			} else {
				heard, last = time.Now(), b[len(b)-1]
			}
		case <-time.After(time.Second):
			feeding = feeding && (!connected || time.Now().Unix()-heard.Unix() <= 60)
			if feeding && m.reset().IsZero() {
				m.mu.Lock()
				m.fedAt = time.Now()
				m.mu.Unlock()
			}
		}
	}
}

// reset returns when the machine was reset, the zero time if it runs.
func (m *muxModel) reset() time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()
	if due := m.fedAt.Add(10 * time.Second); time.Now().After(due) {
		m.resetAt = due
	}
	return m.resetAt
}

func (m *muxModel) Write(b []byte) (int, error) {
	m.events <- b
	return len(b), nil
}

// Close closes the copy of one process.
func (m *muxModel) Close() error { return nil }

// client returns the connection as a new process has it.
func (m *muxModel) client(stamp string) *mux {
	return &mux{conn: m, stamp: stamp, sinceBoot: func() time.Duration { return time.Since(m.began) }, hangUp: func() error {
		m.events <- nil
		return nil
	}}
}

func TestMux_ResetsOnlyALostNode(t *testing.T) {
	for _, lost := range []bool{true, false} {
		stamp := filepath.Join(t.TempDir(), muxStampFile)
		synctest.Test(t, func(t *testing.T) {
			m := startMuxModel(t)
			d, err := timing.ForNode(2*time.Second, 6*time.Second)
			checktest.Err(t, err, nil)
			l := live.New(d, func(live.Change) {})
			l.Acknowledge(l.NextBeat())
			arm := func(string, time.Duration) (Device, time.Duration, error) { return m.client(stamp), muxTimeout, nil }
			g := &Guard{cfg: Config{Path: muxSocket, Timeout: time.Second, Arm: arm}, withdrawal: &withdrawal{}}
			f, _, err := g.newFeeder(slog.New(slog.DiscardHandler), g.cfg.Timeout)
			checktest.Err(t, err, nil)
			f.node = &Session{Live: l, Failure: func() error { return nil }}
			go l.Run(t.Context())
			go f.run(t.Context())
			for time.Since(m.began) <= 4*muxTimeout { // until just after a feed
				time.Sleep(500 * time.Millisecond)
				l.Acknowledge(l.NextBeat())
			}
			if _, alive := l.Current(); lost {
				<-alive.Done()
			} else {
				l.End(live.StateClosed, live.ErrClosed)
				f.end(true)
			}
			end := time.Now()
			time.Sleep(time.Duration(promiseOf(f.timeout, false).ms) * time.Millisecond)
			if at := m.reset(); lost && !at.After(end) || !lost && !at.IsZero() {
				t.Errorf("lost: %v at %v, reset at %v", lost, end, at)
			}
		})
	}
}

// TestMux_QuickRestarts: each process feeds at its start, which must leave the mux its quiet seconds.
func TestMux_QuickRestarts(t *testing.T) {
	for _, stamp := range []string{filepath.Join(t.TempDir(), muxStampFile), ""} {
		synctest.Test(t, func(t *testing.T) {
			m := startMuxModel(t)
			for range 400 {
				if d := m.client(stamp); d.Feed() != nil || d.LeaveArmed() != nil {
					t.Fatal("not fed")
				}
				time.Sleep(300 * time.Millisecond)
			}
			if reset := !m.reset().IsZero(); reset != (stamp == "") {
				t.Errorf("stamp %q: reset: %v", stamp, reset)
			}
		})
	}
}

// TestMux_NeedsTheStore: without it nothing connects, since the end of that connection would reset the machine.
func TestMux_NeedsTheStore(t *testing.T) {
	dir := t.TempDir()
	path, notify := filepath.Join(dir, "mux"), filepath.Join(dir, "notify")
	listener, err := net.ListenUnix("unix", &net.UnixAddr{Name: path})
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	systemd, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: notify})
	if err != nil {
		t.Fatal(err)
	}
	defer systemd.Close()

	h := fakeHost(t, nil, "")
	for socket, most := range map[string]string{"": "", notify: "0"} {
		t.Setenv("NOTIFY_SOCKET", socket)
		t.Setenv("FDSTORE", most)
		_, _, err = h.arm(path, time.Second)
		checktest.Err(t, err, ErrNoWatchdog)
	}
	t.Setenv("NOTIFY_SOCKET", notify)
	t.Setenv("FDSTORE", "1")
	_, _, err = fakeHost(t, map[string]string{ipmiAction: "none"}, "").arm(path, time.Second)
	checktest.Err(t, err, ErrNoWatchdog)

	d, timeout, err := h.arm(path, time.Second)
	if err != nil || timeout != muxTimeout || d.Disarm() != nil {
		t.Fatalf("%v, %v", timeout, err)
	}
	b := make([]byte, 128)
	for _, want := range []string{"FDSTORE=1", "FDSTOREREMOVE=1"} {
		if n, err := systemd.Read(b); err != nil || string(b[:n]) != want+"\nFDNAME="+storedName {
			t.Errorf("systemd got %q, want %s (%v)", b[:max(n, 0)], want, err)
		}
	}
	first, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer first.Close()
	if n, err := first.Read(b); err != nil || string(b[:n]) != "V" {
		t.Errorf("the first connection got %q (%v)", b[:n], err)
	}
}

// TestMux_RestartLoopLeavesGaps: each process connects and leaves cleanly at once, as one does whose login is refused.
func TestMux_RestartLoopLeavesGaps(t *testing.T) {
	dir := t.TempDir()
	path, notify := filepath.Join(dir, "mux"), filepath.Join(dir, "notify")
	listener, err := net.ListenUnix("unix", &net.UnixAddr{Name: path})
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	systemd, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: notify})
	if err != nil {
		t.Fatal(err)
	}
	defer systemd.Close()
	t.Setenv("NOTIFY_SOCKET", notify)
	t.Setenv("FDSTORE", "1")

	h := fakeHost(t, nil, "")
	synctest.Test(t, func(t *testing.T) {
		boot := time.Now()
		h.runDir, h.sinceBoot = dir, func() time.Duration { return time.Since(boot) }
		for i := range 3 {
			d, _, err := h.arm(path, time.Second)
			if err != nil {
				t.Fatal(err)
			}
			if at, want := time.Since(boot), time.Duration(i)*muxGap; at != want {
				t.Errorf("connection %d after %v, want %v", i, at, want)
			}
			if err := d.Disarm(); err != nil {
				t.Fatal(err)
			}
			time.Sleep(100 * time.Millisecond)
		}
	})
}

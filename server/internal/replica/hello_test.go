package replica

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/internal/replica/disk"
	"lock_gulmd/server/internal/replica/handshake"
	"lock_gulmd/server/internal/replica/memstore"
	"lock_gulmd/server/internal/replica/replicatest"
	"lock_gulmd/server/internal/replica/storage"
)

// knock opens a connection to a server as a stranger would.
func knock(w *wire, to string) (net.Conn, error) {
	return (&wireLayer{w: w, name: "stranger", closed: make(chan struct{})}).Dial(to, time.Second)
}

func TestGarbageOnTheRaftPort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var lines countingHandler
		c := newCluster(t, 3, func(cfg *Config) {
			cfg.MaxHandshakes = 4
			cfg.Log = lines.logger()
		})
		defer c.close()
		m := c.leader()
		rng := replicatest.Rand(t, proctest.FirstSeed(t, 1), 2)
		inputs := [][]byte{
			[]byte("GET / HTTP/1.1\r\n\r\n"),
			append([]byte(handshake.HelloMagic), 1, 1, 0xff, 0xff),
			append([]byte(handshake.HelloMagic), 1, 1, 0, 4),
			{0}, // raft's own AppendEntries
		}
		for range 200 {
			b := make([]byte, 1+rng.IntN(5000))
			for i := range b {
				b[i] = byte(rng.Uint32())
			}
			inputs = append(inputs, b)
		}
		var wg sync.WaitGroup
		for _, in := range inputs {
			wg.Go(func() {
				conn, err := knock(c.wire, m.name)
				if err != nil {
					return
				}
				defer conn.Close()
				_ = conn.SetDeadline(time.Now().Add(time.Minute))
				_, _ = conn.Write(in)
				if n, err := io.Copy(io.Discard, conn); n != 0 {
					t.Errorf("a stranger was answered %d bytes, %v", n, err)
				}
			})
		}
		wg.Wait()
		c.propose(m, "a")
		c.agree([]string{"a"})
		if n := lines.matching("raft port"); n == 0 || n > 20 {
			t.Errorf("%d lines about %d strangers", n, len(inputs))
		}
	})
}

func TestHalfOpenConnectionsAreBoundedInNumberAndTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, func(cfg *Config) { cfg.MaxHandshakes = 16 })
		defer c.close()
		m := c.leader()
		var conns []net.Conn
		for range 10 {
			conn, err := knock(c.wire, m.name)
			must(t, err)
			defer conn.Close()
			conns = append(conns, conn)
		}
		synctest.Wait()
		if _, n := m.r.layer.Slots.Count(); n != 4 {
			t.Errorf("%d strangers are waited for, want 4", n)
		}
		start := time.Now()
		for _, conn := range conns {
			_, _ = conn.Read(make([]byte, 1))
		}
		if d := time.Since(start); d > DefaultHelloTimeout {
			t.Errorf("half-open connections lived for %v", d)
		}
		synctest.Wait()
		hosts, _ := m.r.layer.Slots.Count()
		if n := m.r.Connections() + hosts; n != 0 {
			t.Errorf("%d connections are left", n)
		}
	})
}

// TestFloodOfStrangersKeepsNoServerOut: a server is let in while strangers of many addresses
// hold as many connections open as they can.
func TestFloodOfStrangersKeepsNoServerOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		defer c.close()
		m := c.leader()
		back := c.others(m)[0]
		c.kill(back.name)

		flood, stop := context.WithCancel(t.Context())
		var strangers sync.WaitGroup
		for i := range 200 {
			from := &wireLayer{w: c.wire, name: fmt.Sprintf("10.0.0.%d:%d", i%10, i), closed: make(chan struct{})}
			strangers.Go(func() {
				for flood.Err() == nil {
					if conn, err := from.Dial(m.name, time.Second); err == nil {
						_, _ = conn.Read(make([]byte, 1))
						_ = conn.Close()
					}
					time.Sleep(proctest.Size(50*time.Millisecond, 10*time.Millisecond))
				}
			})
		}

		time.Sleep(time.Second)
		if _, n := m.r.layer.Slots.Count(); n != DefaultMaxHandshakes/handshake.StrangerShare {
			t.Errorf("strangers have %d places, so nothing is shown", n)
		}
		c.start(back.name)
		time.Sleep(time.Second)
		if s := back.r.Status(); s.Leader != m.name {
			t.Errorf("a server that comes back follows %q", s.Leader)
		}
		stop()
		strangers.Wait()
	})
}

func TestSilentConnectionsFromItsOwnAddressKeepNoServerOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		defer c.close()
		m := c.leader()
		back := c.others(m)[0]
		from := &wireLayer{w: c.wire, name: back.name, closed: make(chan struct{})}
		for range 2 * DefaultMaxHandshakes {
			conn, err := from.Dial(m.name, time.Second)
			must(t, err)
			defer conn.Close()
		}
		synctest.Wait()
		if n := m.r.Connections(); n > DefaultMaxHandshakes/2 {
			t.Errorf("%d connections are open", n)
		}
		conn, err := back.r.layer.Dial(raft.ServerAddress(m.name), time.Second)
		must(t, err)
		must(t, conn.Close())
	})
}

func TestMismatchIsRefusedAndReportedOnBothSides(t *testing.T) {
	for _, tc := range []struct {
		field string
		odd   func(*Config)
	}{
		{"cluster", func(cfg *Config) { cfg.Cluster = "beta" }},
		{"config", func(cfg *Config) { cfg.ConfigDigest = "nodes=2" }},
		{"level", func(cfg *Config) { cfg.Level = 1 }},
		{"level", func(cfg *Config) { cfg.Level, cfg.MinLevel = 3, 3 }}, // although the cluster's level admits the other one
		{"server", func(cfg *Config) {
			cfg.VerifyPeer = func(net.Conn, string) error { return fmt.Errorf("no certificate") }
		}},
	} {
		t.Run(tc.field, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var mu sync.Mutex
				seen := map[string]Mismatch{}
				c := newCluster(t, 2, func(cfg *Config) {
					cfg.ConfigDigest, cfg.Level = "nodes=1", 2
					cfg.CheckLevel = func(level uint32) (err error) {
						if level < 2 {
							err = errors.New("it has level 1")
						}
						return err
					}
					if cfg.Server == "lk2" {
						tc.odd(cfg)
					}
					name := cfg.Server
					cfg.OnMismatch = func(m Mismatch) {
						mu.Lock()
						defer mu.Unlock()
						seen[name] = m
					}
				})
				defer c.close()
				time.Sleep(10 * time.Second)
				if c.leader0() != nil {
					t.Error("servers that refuse each other elected a leader")
				}
				mu.Lock()
				defer mu.Unlock()
				for _, name := range []string{"lk1", "lk2"} {
					m := seen[name]
					if m.Field != tc.field || m.Err == nil || m.Peer == name {
						t.Errorf("%s was told %+v", name, m)
					}
					if tc.field == "config" && (m.Ours == m.Theirs || m.Ours == "") {
						t.Errorf("%s was told ours %q, theirs %q", name, m.Ours, m.Theirs)
					}
				}
			})
		})
	}
}

func TestLedgerTellsDisksApart(t *testing.T) {
	ids := func(ns ...byte) (out []storage.StartID) {
		for _, n := range ns {
			out = append(out, storage.StartID{n})
		}
		return out
	}
	g, other := storage.Generation{1}, storage.Generation{2}
	steps := []struct {
		what string
		h    handshake.Hello
		want handshake.VerdictCode
	}{
		{"first contact", handshake.Hello{Generation: g, Starts: 3, StartIDs: ids(3, 2, 1)}, handshake.VerdictOK},
		{"the same start again", handshake.Hello{Generation: g, Starts: 3, StartIDs: ids(3, 2, 1)}, handshake.VerdictOK},
		{"a restart", handshake.Hello{Generation: g, Starts: 5, StartIDs: ids(5, 4, 3, 2, 1)}, handshake.VerdictOK},
		{"an old copy", handshake.Hello{Generation: g, Starts: 4, StartIDs: ids(40, 3, 2, 1)}, handshake.VerdictOldDisk},
		{"an old copy, same count", handshake.Hello{Generation: g, Starts: 5, StartIDs: ids(50, 40, 3, 2, 1)}, handshake.VerdictOldDisk},
		{"an old copy started often", handshake.Hello{Generation: g, Starts: 7, StartIDs: ids(70, 60, 50, 40, 3, 2, 1)}, handshake.VerdictOldDisk},
		{"too many starts unseen", handshake.Hello{Generation: g, Starts: 1000, StartIDs: ids(200, 199)}, handshake.VerdictOldDisk},
		{"the right one", handshake.Hello{Generation: g, Starts: 6, StartIDs: ids(6, 5, 4, 3, 2, 1)}, handshake.VerdictOK},
		{"another disk, which the roster has admitted", handshake.Hello{Generation: other, Starts: 1, StartIDs: ids(9)}, handshake.VerdictOK},
	}
	mem := NewMemory()
	for _, s := range steps {
		// Opened again for each step: only what was saved counts.
		d, err := mem.open()
		must(t, err)
		l, err := disk.OpenLedger(d)
		must(t, err)
		s.h.Server = "lk2"
		v, err := l.CheckDisk(s.h)
		must(t, err)
		if v.Code != s.want {
			t.Errorf("%s: verdict %d (%s), want %d", s.what, v.Code, v.Text, s.want)
		}
		if v.Code != handshake.VerdictOK && !strings.Contains(v.Text, "gulm_tool server replace lk2") {
			t.Errorf("%s: %q does not say what to do", s.what, v.Text)
		}
		must(t, d.Close())
	}
	mem.Crash()
	l := handshake.NewLedger(memstore.Files{Stores: mem.data, Kept: mem.data.Files})
	if _, err := l.CheckDisk(handshake.Hello{Server: "lk3", Starts: 1, StartIDs: ids(1)}); err == nil {
		t.Error("a peer was accepted though its disk could not be recorded")
	}
	if l.Len() != 0 {
		t.Error("a disk that could not be recorded is known")
	}
}

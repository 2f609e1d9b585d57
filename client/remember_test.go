package client

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"lock_gulmd/client/internal/route"
	"lock_gulmd/client/machine"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// daemonConfig is that of a node daemon whose settings name only the first server.
func daemonConfig(t *testing.T, c *fakeCluster) Config {
	cfg := c.config("n1")
	cfg.Servers, cfg.daemon.RunDir = []string{c.addr(0)}, t.TempDir()
	return cfg
}

// runDaemon logs a node daemon in and ends it as a crash would, or with a logout.
func runDaemon(t *testing.T, cfg Config, logout bool) (session uint64) {
	t.Helper()
	n, err := Dial(shortly(t, 5*time.Second), cfg)
	if err != nil {
		t.Fatal(err)
	}
	if logout {
		err = n.Logout(t.Context())
	} else {
		err = n.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
	return n.Session()
}

// TestRemember_ConfiguredServerIsDown: the next process finds the servers that the last one has learned.
func TestRemember_ConfiguredServerIsDown(t *testing.T) {
	for _, logout := range []bool{false, true} {
		bubble(t, 3, func(t *testing.T, c *fakeCluster) {
			cfg := daemonConfig(t, c)
			first := runDaemon(t, cfg, logout)
			c.stop(c.addr(0))
			c.elect(c.addr(1))
			for range 2 { // the record outlasts a process that has used it
				if next := runDaemon(t, cfg, logout); (next == first) == logout {
					t.Errorf("logout %v: session %d after %d", logout, next, first)
				}
			}
		})
	}
}

// TestRemember_WhichRecordCounts: a record that does not fit leaves the configured servers, and is replaced.
func TestRemember_WhichRecordCounts(t *testing.T) {
	edit := func(change func([]byte) []byte) func(*testing.T, *Config) {
		return func(t *testing.T, cfg *Config) {
			path := filepath.Join(cfg.daemon.RunDir, "servers")
			data, err := os.ReadFile(path)
			if err == nil {
				err = os.WriteFile(path, change(data), 0o600)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	otherSetting := func(_ *testing.T, cfg *Config) { cfg.Servers = []string{"127.0.0.9:40040"} }
	for name, x := range map[string]struct {
		change         func(*testing.T, *Config)
		logout, counts bool
	}{
		"rest of a longer one":         {edit(func(b []byte) []byte { return append(b, `40040"]}`...) }), false, true},
		"empty":                        {edit(func([]byte) []byte { return nil }), false, false},
		"cut off":                      {edit(func(b []byte) []byte { return b[:len(b)/2] }), false, false},
		"one digit":                    {edit(func(b []byte) []byte { return bytes.Replace(b, []byte(":6000"), []byte(":0001"), 1) }), false, false},
		"another cluster":              {func(_ *testing.T, cfg *Config) { cfg.Cluster = "beta" }, false, false},
		"other setting with a session": {otherSetting, false, true},
		"other setting after a logout": {otherSetting, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 3, func(t *testing.T, c *fakeCluster) {
				cfg := daemonConfig(t, c)
				runDaemon(t, cfg, x.logout)
				changed := cfg
				x.change(t, &changed)
				if known := knownAtStart(t, changed); slices.Contains(known, c.addr(2)) != x.counts || known[0] != changed.Servers[0] {
					t.Errorf("the next process knows %v", known)
				}
				runDaemon(t, cfg, x.logout)
				if known := knownAtStart(t, cfg); len(known) != 3 {
					t.Errorf("after one more login: %v", known)
				}
			})
		})
	}
}

// knownAtStart returns the servers that a new process would ask.
func knownAtStart(t *testing.T, cfg Config) []string {
	t.Helper()
	cfg, err := cfg.withDefaults()
	if err != nil {
		t.Fatal(err)
	}
	l := route.New(cfg.route())
	l.Recall(machine.HasLogin(cfg.daemon.RunDir))
	return l.Known()
}

// TestRemember_AddressOfAnotherCluster: only a configured server of another cluster is an error.
func TestRemember_AddressOfAnotherCluster(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *fakeCluster) {
		cfg := daemonConfig(t, c)
		runDaemon(t, cfg, false)
		c.with(func(f *faults) {
			c.master = ""
			f.locate = func(addr string) *gulmv1.LocateReply {
				if addr == c.addr(2) {
					return &gulmv1.LocateReply{Cluster: "beta", Role: gulmv1.ServerRole_SERVER_ROLE_MASTER}
				}
				return nil
			}
		})
		time.AfterFunc(time.Second, func() { c.elect(c.addr(1)) })
		runDaemon(t, cfg, false)

		c.elect("")
		cfg.Servers = []string{c.addr(2)}
		_, err := Dial(shortly(t, 5*time.Second), cfg)
		wantErr(t, err, ErrWrongCluster)
	})
}

// TestRemember_TakeoverWithinGrace: a node daemon that restarts during an outage is as quick as one that keeps running.
func TestRemember_TakeoverWithinGrace(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *fakeCluster) {
		c.rate, c.expiry = time.Second, 3*time.Second
		c.servers[c.addr(2)].hang = true
		cfg := daemonConfig(t, c)
		runDaemon(t, cfg, false)
		for i := range 8 {
			c.elect("")
			away := 20*time.Second + time.Duration(i)*c.expiry/7
			time.AfterFunc(away, func() { c.elect(c.addr(0)) })
			n, err := Dial(shortly(t, away+c.expiry/3), cfg)
			if err != nil {
				t.Fatal(err)
			}
			_ = n.Close()
		}
	})
}

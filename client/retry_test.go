package client

import (
	"testing"
	"time"

	"lock_gulmd/client/internal/route"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
)

// awaitStream returns how long it takes until the node has a stream.
func awaitStream(t *testing.T, n *Node) time.Duration {
	t.Helper()
	began := time.Now()
	for n.Master() == "" {
		if time.Since(began) > 10*n.Expiry() {
			t.Fatalf("no stream after %v: %v", time.Since(began), n.Err())
		}
		time.Sleep(n.Expiry() / 100)
	}
	return time.Since(began)
}

// TestRetry_BackWithinGrace: however long the outage was, and whenever it ends, the node reaches the new master
// well within its grace period.
func TestRetry_BackWithinGrace(t *testing.T) {
	for name, x := range map[string]struct {
		begin func(c *fakeCluster)
		// twelfths is the part of the expiry time that the node may need.
		twelfths int
	}{
		"no quorum":        {func(*fakeCluster) {}, 2},
		"one server hangs": {func(c *fakeCluster) { c.servers[c.addr(2)].hang = true }, 4},
		"no call returns":  {func(c *fakeCluster) { c.faults.slow = time.Hour }, 9},
	} {
		t.Run(name, func(t *testing.T) {
			for _, expiry := range []time.Duration{1200 * time.Millisecond, 6 * time.Second} {
				bubble(t, 3, func(t *testing.T, c *fakeCluster) {
					c.rate, c.expiry = expiry/3, expiry
					n := dialNode(t, c, "n1")
					for i := 0; i < 8; i += proctest.Size(4, 1) {
						c.with(func(*faults) { c.master = ""; x.begin(c) })
						c.cut(gulmerr.ErrUnavailable)
						time.Sleep(6*expiry + time.Duration(i)*expiry/7)
						c.with(func(f *faults) { c.master, f.slow = c.addr(0), 0 })
						if took := awaitStream(t, n); took > time.Duration(x.twelfths)*expiry/12 {
							t.Fatalf("expiry %v: back %v after the new master", expiry, took)
						}
						time.Sleep(expiry)
					}
				})
			}
		})
	}
}

// TestRetry_ExplicitValues: what a program sets is not cut down to the expiry time, and the rest is.
func TestRetry_ExplicitValues(t *testing.T) {
	const expiry = 3 * time.Second
	derived := timing.ForRetry(expiry)
	cfg, err := Config{Cluster: "alpha", Node: "n1", Servers: []string{"127.0.0.1:1"}, PauseMin: 2 * time.Second, CallLimit: time.Minute}.withDefaults()
	if err != nil {
		t.Fatal(err)
	}
	r := route.Route{Expiry: expiry, Timeouts: 10}
	servers := route.New(cfg.route())
	servers.SetExpiry(expiry)
	got := servers.Retry()
	if got.PauseMin != 2*time.Second || got.PauseMax != 2*time.Second || r.Stretch(got.Call) != time.Minute {
		t.Errorf("explicit values became %+v", got)
	}
	if got.Locate != derived.Locate || r.Stretch(got.Locate) != derived.Longest {
		t.Errorf("locate timeout is %v, at most %v; want %+v", got.Locate, r.Stretch(got.Locate), derived)
	}
	if got := route.New(cfg.route()).Retry(); got.Locate != DefaultProbeLimit || got.Call != time.Minute {
		t.Errorf("without a session: %+v", got)
	}
}

package client

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// Nodes lists the watchdogs of the sessions, as a server of level 1 does.
func (s *fakeServer) Nodes(context.Context, *gulmv1.NodesRequest) (*gulmv1.NodesReply, error) {
	s.cluster.mu.Lock()
	defer s.cluster.mu.Unlock()
	reply := &gulmv1.NodesReply{}
	for _, x := range s.cluster.sessions {
		reply.Nodes = append(reply.Nodes, &gulmv1.Node{Name: x.node, Sessions: []*gulmv1.Session{{Session: x.number, WatchdogMs: x.watchdog}}})
	}
	return reply, nil
}

// watchedDriver calls stopped for the magic character.
type watchedDriver struct {
	*fakeDriver
	stopped func()
}

func (d watchedDriver) Write(b []byte) (int, error) {
	if string(b) == "V" {
		d.stopped()
	}
	return d.fakeDriver.Write(b)
}

// TestWatchdog_FailedArmingWithdrawsFirst: the timer that an earlier process has started runs for as long as the servers rely on it.
func TestWatchdog_FailedArmingWithdrawsFirst(t *testing.T) {
	for name, driver := range map[string]fakeDriver{
		"no timeout":    {identity: ipmiIdentity, setErr: unix.EIO},
		"no first feed": {identity: ipmiIdentity, writeErr: unix.EIO},
		"soft_noboot":   {identity: softdogIdentity},
	} {
		for _, withdrawn := range []bool{true, false} {
			h := fakeHost(t, map[string]string{ipmiAction: "reset", "proc/cmdline": "softdog.soft_noboot=1"}, "")
			bubble(t, 1, func(t *testing.T, c *fakeCluster) {
				d, cfg := driver, c.config("n1")
				cfg.Watchdog, cfg.armWatchdog = Watchdog{Path: os.DevNull}, h.arm
				h.open = func(string) (watchdogFile, error) {
					c.with(func(f *faults) {
						if c.sessions[1].watchdog = 20_000; !withdrawn {
							f.login = gulmerr.ErrLimit
						}
					})
					return watchedDriver{&d, func() {
						if known := c.watchdogTime(1); known != voidWatchdogMs*time.Millisecond {
							t.Errorf("%s: disarmed while the servers rely on %v", name, known)
						}
					}}, nil
				}
				n, err := Dial(t.Context(), cfg)
				if err == nil {
					defer n.Close()
				}
				if runs := withdrawn && d.identity == softdogIdentity; runs != (err == nil) || strings.Contains(d.written, "V") != withdrawn || !d.closed {
					t.Errorf("%s, withdrawn: %v: %v; the device has got %q, closed: %v", name, withdrawn, err, d.written, d.closed)
				}
			})
		}
	}
}

func TestWatchdog_NextProcessWithoutOneWithdrawsIt(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		cfg, _ := guarded(c)
		cfg.RunDir = t.TempDir()
		for _, want := range []time.Duration{2 * DefaultWatchdogTimeout, voidWatchdogMs * time.Millisecond} {
			n, err := Dial(t.Context(), cfg)
			wantErr(t, err, nil)
			wantErr(t, n.Close(), nil)
			wantEqual(t, "time that the servers know", c.watchdogTime(n.Session()), want)
			cfg.Watchdog.Path = ""
		}
	})
}

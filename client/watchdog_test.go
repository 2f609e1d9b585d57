package client

import (
	"os"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client/internal/watchdog"
	"lock_gulmd/client/machine"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// fakeDog is a watchdog that records when it is fed and disarmed.
type fakeDog struct {
	timeout time.Duration
	// pretimeout is one that cannot be turned off.
	pretimeout time.Duration

	mu            sync.Mutex
	feeds         []time.Time
	disarmed, let time.Time // when that happened
}

// note records the time of an operation.
func (d *fakeDog) note(add func(now time.Time)) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	add(time.Now())
	return nil
}

func (d *fakeDog) Feed() error       { return d.note(func(now time.Time) { d.feeds = append(d.feeds, now) }) }
func (d *fakeDog) Disarm() error     { return d.note(func(now time.Time) { d.disarmed = now }) }
func (d *fakeDog) LeaveArmed() error { return d.note(func(now time.Time) { d.let = now }) }

func (d *fakeDog) Pretimeout() time.Duration { return d.pretimeout }

// last returns when it was fed last.
func (d *fakeDog) last() time.Time {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.feeds[len(d.feeds)-1]
}

// fires returns when it has reset the machine. That is the zero time if it was always fed in time,
// until it was disarmed or until now.
func (d *fakeDog) fires() time.Time {
	d.mu.Lock()
	defer d.mu.Unlock()
	end := time.Now()
	if !d.disarmed.IsZero() {
		end = d.disarmed
	}
	last := d.feeds[0]
	for _, at := range append(slices.Clone(d.feeds), end) {
		if at.Sub(last) > d.timeout {
			return last.Add(d.timeout)
		}
		last = at
	}
	return time.Time{}
}

// guarded returns a configuration with a watchdog of 10 s.
func guarded(c *fakeCluster) (Config, *fakeDog) {
	d := &fakeDog{}
	cfg := c.config("n1")
	cfg.daemon.Watchdog = machine.Watchdog{Path: "/dev/watchdog"}
	cfg.daemon.ArmWatchdog = func(_ string, want time.Duration) (watchdog.Device, time.Duration, error) {
		d.timeout = want
		return d, want, d.Feed()
	}
	return cfg, d
}

func dialGuarded(t *testing.T, c *fakeCluster) (*Node, *fakeDog) {
	t.Helper()
	cfg, d := guarded(c)
	n, err := Dial(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	return n, d
}

// watchdogTime returns the watchdog timeout that the servers know.
func (c *fakeCluster) watchdogTime(session uint64) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Duration(c.sessions[session].watchdog) * time.Millisecond
}

// TestWatchdog_FedWhileSafe: a node whose locks are held is never reset, and Logout disarms the
// watchdog.
func TestWatchdog_FedWhileSafe(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		n, d := dialGuarded(t, c)
		if known := c.watchdogTime(n.Session()); known != 2*machine.DefaultWatchdogTimeout || d.timeout != machine.DefaultWatchdogTimeout {
			t.Fatalf("armed for %v, the servers know %v", d.timeout, known)
		}
		mustLock(t, joinSpace(t, n), "r", EX)
		long := proctest.Size(5*time.Minute, time.Hour)
		time.Sleep(long)
		c.stop(c.addr(0)) // jeopardy, but not lost
		time.Sleep(2 * time.Second)
		c.start(c.addr(0))
		time.Sleep(long)
		if err := n.Logout(t.Context()); err != nil {
			t.Fatal(err)
		}
		if at := d.fires(); !at.IsZero() || d.disarmed.IsZero() || !d.let.IsZero() {
			t.Fatalf("fires at %v, disarmed at %v, left at %v", at, d.disarmed, d.let)
		}
		time.Sleep(time.Hour)
		if len(d.feeds) > 4*2*int(long/machine.DefaultWatchdogTimeout)+20 {
			t.Fatalf("%d feeds", len(d.feeds))
		}
	})
}

// A pretimeout that stays shortens the time between feeds, and changes nothing that the servers rely on.
func TestWatchdog_FedBeforeItsPretimeout(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		cfg, d := guarded(c)
		d.pretimeout = 4 * time.Second
		n, err := Dial(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if known := c.watchdogTime(n.Session()); known != 2*machine.DefaultWatchdogTimeout {
			t.Errorf("the servers know %v", known)
		}
		if err := n.Logout(t.Context()); err != nil {
			t.Fatal(err)
		}
		for i, at := range append(d.feeds[1:], d.disarmed) {
			if gap := at.Sub(d.feeds[i]); gap > (d.timeout-d.pretimeout)/4 {
				t.Fatalf("not fed for %v", gap)
			}
		}
	})
}

// A driver or a multiplexer may impose a longer timeout than the configured one.
func TestWatchdog_ServersKnowTheDevicesTimeout(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		cfg, _ := guarded(c)
		arm := cfg.daemon.ArmWatchdog
		cfg.daemon.ArmWatchdog = func(path string, _ time.Duration) (watchdog.Device, time.Duration, error) {
			return arm(path, time.Minute)
		}
		n, err := Dial(t.Context(), cfg)
		wantErr(t, err, nil)
		wantEqual(t, "time that the servers know", c.watchdogTime(n.Session()), 2*time.Minute)
		wantErr(t, n.Logout(t.Context()), nil)
	})
}

// TestWatchdog_Lost: the watchdog is not fed after the locks are lost, so the machine is reset
// within the time that the servers know.
func TestWatchdog_Lost(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		n, d := dialGuarded(t, c)
		time.Sleep(time.Minute)
		c.with(func(f *faults) { f.mute = true })
		newest := c.newestBeat()
		<-n.Lost()
		lost := time.Now()
		time.Sleep(time.Minute)
		last := d.last()
		if at := d.fires(); !last.Before(lost) || at.IsZero() || at.After(newest.Add(c.expiry+c.watchdogTime(n.Session()))) {
			t.Fatalf("last fed %v before it was lost, and fires at %v", lost.Sub(last), at)
		}
		// Too late for a logout: the servers may rely on the reset by now.
		c.with(func(f *faults) { f.mute = false })
		if err := n.Logout(t.Context()); err != nil {
			t.Fatal(err)
		}
		if !d.disarmed.IsZero() || d.let.IsZero() {
			t.Fatal("a machine that has to be reset was disarmed")
		}
	})
}

// TestWatchdog_UnconfirmedEnd: unless the servers have confirmed a logout, the watchdog stays armed
// and is not fed.
func TestWatchdog_UnconfirmedEnd(t *testing.T) {
	for name, end := range map[string]func(*testing.T, *fakeCluster, *Node){
		"close":   func(_ *testing.T, _ *fakeCluster, n *Node) { _ = n.Close() },
		"expired": func(_ *testing.T, c *fakeCluster, n *Node) { c.expireNode("n1"); <-n.core.Ended() },
		"logout without servers": func(t *testing.T, c *fakeCluster, n *Node) {
			c.stop(c.addr(0))
			if n.Logout(shortly(t, 3*time.Second)) == nil {
				t.Error("logged out without servers")
			}
		},
		"logout that takes too long": func(t *testing.T, c *fakeCluster, n *Node) {
			c.stop(c.addr(0))
			time.AfterFunc(time.Minute, func() { c.start(c.addr(0)) })
			if err := n.Logout(t.Context()); err != nil {
				t.Error(err)
			}
		},
	} {
		bubble(t, 1, func(t *testing.T, c *fakeCluster) {
			n, d := dialGuarded(t, c)
			time.Sleep(time.Minute)
			begin := time.Now()
			end(t, c, n)
			time.Sleep(time.Minute)
			if at := d.fires(); at.IsZero() || at.After(begin.Add(c.expiry+2*d.timeout)) || !d.disarmed.IsZero() {
				t.Errorf("%s: fires at %v, disarmed at %v", name, at, d.disarmed)
			}
			_ = n.Close()
			if d.let.IsZero() {
				t.Errorf("%s: the device is still open", name)
			}
		})
	}
}

// TestWatchdog_FailedProbe: a node that cannot work does not feed it, even while its newest
// heartbeat is good.
func TestWatchdog_FailedProbe(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		cfg, d := guarded(c)
		b := &brittle{}
		cfg.Probes = []Probe{{Name: "work", Run: b.run, Every: 2 * time.Second, Limit: time.Second, Bound: 8 * time.Second}}
		n, err := Dial(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer n.Close()
		time.Sleep(time.Minute)
		b.broken.Store(true)
		for n.State() == StateSafe {
			time.Sleep(10 * time.Millisecond)
		}
		failed := time.Now()
		time.Sleep(time.Minute)
		if last := d.last(); last.After(failed) || d.fires().IsZero() {
			t.Fatalf("fed %v after the probe had failed", last.Sub(failed))
		}
	})
}

// TestWatchdog_DialFails: the servers know only of an armed watchdog, and after an error none stays
// armed that they do not know.
func TestWatchdog_DialFails(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		cfg, _ := guarded(c)
		cfg.daemon.ArmWatchdog = func(string, time.Duration) (watchdog.Device, time.Duration, error) { return nil, 0, os.ErrNotExist }
		_, err := Dial(t.Context(), cfg)
		wantErr(t, err, os.ErrNotExist)
		if c.logouts != 1 || c.watchdogTime(1) != 0 {
			t.Fatalf("%d logouts, the servers know %v", c.logouts, c.watchdogTime(1))
		}

		cfg, d := guarded(c)
		arm := cfg.daemon.ArmWatchdog
		cfg.daemon.ArmWatchdog = func(path string, want time.Duration) (watchdog.Device, time.Duration, error) {
			c.with(func(f *faults) { f.login = gulmerr.ErrLimit })
			return arm(path, want)
		}
		_, err = Dial(t.Context(), cfg)
		wantErr(t, err, gulmerr.ErrLimit)
		if d.disarmed.IsZero() || !d.fires().IsZero() || c.logouts != 2 {
			t.Fatalf("disarmed at %v, %d logouts", d.disarmed, c.logouts)
		}

		cfg.daemon.Watchdog.Timeout = time.Millisecond
		_, err = Dial(t.Context(), cfg)
		wantErr(t, err, ErrInvalid)
	})
}

// TestWatchdog_SessionEndsFirst: the session ends while the watchdog is being armed. The login that
// announces the watchdog finds no session.
func TestWatchdog_SessionEndsFirst(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		cfg, _ := guarded(c)
		arm := cfg.daemon.ArmWatchdog
		cfg.daemon.ArmWatchdog = func(path string, want time.Duration) (watchdog.Device, time.Duration, error) {
			c.endUnnoticed(1)
			return arm(path, want)
		}
		_, err := Dial(t.Context(), cfg)
		wantErr(t, err, ErrNoSession)
		c.with(func(*faults) { wantEqual(t, "sessions that were started", len(c.sessions), 1) })
	})
}

// The servers would take the earlier, shorter time as proof of a reset.
func TestWatchdog_LongerTimeoutIsAnnouncedFirst(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		n, known := dialNode(t, c, "n1"), time.Duration(0)
		synctest.Wait()
		n.cfg.daemon.Watchdog = machine.Watchdog{Path: "fake", Timeout: time.Minute}
		n.cfg.daemon.ArmWatchdog = func(_ string, timeout time.Duration) (watchdog.Device, time.Duration, error) {
			known = c.watchdogTime(n.Session())
			return &fakeDog{}, timeout, nil
		}
		var err error
		login := Internal().Machine(n)
		login.Machine, err = machine.Open(n.cfg.daemon, n.cfg.process(), n.core.Log)
		wantErr(t, err, nil)
		*field[*gulmv1.KnownWatchdog](login, "known") = &gulmv1.KnownWatchdog{WatchdogMs: 2000}
		wantErr(t, login.Ready(t.Context()), nil)
		wantEqual(t, "known when it is armed", known, 2*time.Minute)
	})
}

func TestWatchdog_OnlyALogoutDisarms(t *testing.T) {
	for _, logsOut := range []bool{false, true} {
		bubble(t, 1, func(t *testing.T, c *fakeCluster) {
			n, d := dialGuarded(t, c)
			if logsOut {
				wantErr(t, n.Logout(t.Context()), nil)
			}
			wantErr(t, n.Close(), nil)
			wantEqual(t, "disarmed", !d.disarmed.IsZero(), logsOut)
		})
	}
}

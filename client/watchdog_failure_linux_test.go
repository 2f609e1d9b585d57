package client

import (
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/client/internal/watchdog"
	"lock_gulmd/client/machine"
	"lock_gulmd/proto/gulmerr"
)

func TestWatchdog_NextProcessWithoutOneWithdrawsIt(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		cfg, _ := guarded(c)
		cfg.daemon.RunDir = t.TempDir()
		for _, want := range []time.Duration{2 * machine.DefaultWatchdogTimeout, 0} {
			n, err := Dial(t.Context(), cfg)
			wantErr(t, err, nil)
			wantErr(t, n.Close(), nil)
			wantEqual(t, "time that the servers know", c.watchdogTime(n.Session()), want)
			cfg.daemon.Watchdog.Path = ""
		}
	})
}

// watchedDog calls stopped when it is disarmed.
type watchedDog struct {
	*fakeDog
	stopped func()
}

func (d watchedDog) Disarm() error {
	d.stopped()
	return d.fakeDog.Disarm()
}

// TestWatchdog_FailedArmingWithdrawsFirst: the timer that an earlier process has started runs for as long as the servers rely on it.
// TestArmWatchdog_Drivers shows which drivers fail in these ways and leave the device open.
func TestWatchdog_FailedArmingWithdrawsFirst(t *testing.T) {
	for why, goesOn := range map[error]bool{unix.EIO: false, watchdog.ErrNoWatchdog: true} {
		for _, withdrawn := range []bool{true, false} {
			bubble(t, 1, func(t *testing.T, c *fakeCluster) {
				cfg, d := guarded(c)
				cfg.daemon.ArmWatchdog = func(string, time.Duration) (watchdog.Device, time.Duration, error) {
					c.with(func(f *faults) {
						if c.sessions[1].watchdog = 20_000; !withdrawn {
							f.login = gulmerr.ErrLimit
						}
					})
					return watchedDog{d, func() {
						if known := c.watchdogTime(1); known != 0 {
							t.Errorf("%v: disarmed while the servers rely on %v", why, known)
						}
					}}, 0, why
				}
				n, err := Dial(t.Context(), cfg)
				if err == nil {
					defer n.Close()
				}
				if runs := withdrawn && goesOn; runs != (err == nil) || d.disarmed.IsZero() == withdrawn || d.let.IsZero() != withdrawn {
					t.Errorf("%v, withdrawn: %v: %v; disarmed at %v, left armed at %v", why, withdrawn, err, d.disarmed, d.let)
				}
			})
		}
	}
}

//go:build e2e

package watchdog

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client/internal/checktest"
)

type fakeDevice struct {
	fed, disarmed, leftArmed atomic.Bool
}

func (d *fakeDevice) Feed() error             { d.fed.Store(true); return nil }
func (d *fakeDevice) Disarm() error           { d.disarmed.Store(true); return nil }
func (d *fakeDevice) LeaveArmed() error       { d.leftArmed.Store(true); return nil }
func (*fakeDevice) Pretimeout() time.Duration { return 0 }

func (d *fakeDevice) config(runDir string) Config {
	return Config{Path: "fake", RunDir: runDir, Arm: func(string, time.Duration) (Device, time.Duration, error) { return d, time.Minute, nil }}
}

// armed returns a node with a feeder that does not run. It may be idle, or have withdrawn its promise.
func armed(t *testing.T, idle, withdrawn bool) (*node, *fakeDevice) {
	t.Helper()
	d := &fakeDevice{}
	cfg := d.config(t.TempDir())
	cfg.Holds = func() bool { return false }
	n := newNode(t, cfg)
	f, _, err := n.newFeeder(n.Log, n.cfg.Timeout)
	checktest.Err(t, err, nil)
	f.node, n.feeder = n.Session, f
	checktest.Err(t, n.idle.expect()(idle, true), nil)
	if withdrawn {
		checktest.Err(t, n.withdrawal.begin(n.Number), nil)
	}
	return n, d
}

func TestEnd_DisarmsWithoutALogoutOnlyIfNobodyReliesOnIt(t *testing.T) {
	for _, x := range []struct {
		idle, withdrawn bool
		probe           error
		disarmed        bool
	}{{}, {idle: true, disarmed: true}, {withdrawn: true, disarmed: true}, {withdrawn: true, probe: errors.New("no free memory")}} {
		n, d := armed(t, x.idle, x.withdrawn)
		n.Failure = func() error { return x.probe }
		n.End(false)
		checktest.Equal(t, fmt.Sprintf("disarmed with %+v", x), d.disarmed.Load(), x.disarmed)
		checktest.Equal(t, fmt.Sprintf("left armed with %+v", x), d.leftArmed.Load(), !x.disarmed)
	}
}

func TestEnd_LogoutLeavesNoRecord(t *testing.T) {
	for _, confirmed := range []bool{false, true} {
		n, _ := armed(t, true, true)
		n.End(confirmed)
		for _, name := range []string{idleFile, withdrawalFile} {
			_, err := os.Stat(filepath.Join(n.cfg.RunDir, name))
			checktest.Equal(t, name+" is removed", err != nil, confirmed)
		}
	}
}

func TestFeeder_EndsWithItsSessionOnlyDuringAWithdrawal(t *testing.T) {
	for _, withdrawn := range []bool{false, true} {
		n, d := armed(t, false, withdrawn)
		n.cancel()
		n.feeder.runSession()
		checktest.Equal(t, "disarmed", d.disarmed.Load(), withdrawn)
		checktest.Equal(t, "closed before the logout", d.leftArmed.Load(), false)
	}
}

func TestOpen_FeedsDuringAnInheritedWithdrawal(t *testing.T) {
	for _, path := range []string{"fake", ""} {
		synctest.Test(t, func(t *testing.T) {
			_, before := begun(t)
			d := &fakeDevice{}
			cfg := d.config(before.RunDir)
			cfg.Path = path
			newNode(t, cfg)
			synctest.Wait()
			checktest.Equal(t, "fed", d.fed.Load(), path != "")
		})
	}
}

func TestWithdrawal_NeedsNoRunDirectory(t *testing.T) {
	t.Chdir(t.TempDir())
	w := openWithdrawal(&Config{})
	checktest.Err(t, w.begin(7), nil)
	files, _ := os.ReadDir(".")
	checktest.Equal(t, "files in the working directory", len(files), 0)
	checktest.Equal(t, "active", w.isActive(), true)
}

func TestArmedFile_StaysUntilTheWatchdogIsDisarmed(t *testing.T) {
	for _, disarms := range []bool{false, true} {
		n, d := armed(t, disarms, false)
		isRecorded := func() bool {
			_, err := os.Stat(filepath.Join(n.cfg.RunDir, armedFile))
			return err == nil
		}
		checktest.Equal(t, "recorded while it is fed", isRecorded(), true)
		n.End(false)
		checktest.Equal(t, "disarmed", d.disarmed.Load(), disarms)
		checktest.Equal(t, "recorded after the end", isRecorded(), !disarms)
	}
}

func TestArmedFile_IsNotCreatedWithoutADevice(t *testing.T) {
	n := newNode(t, Config{Path: os.DevNull, RunDir: t.TempDir()})
	_, _, err := n.newFeeder(n.Log, time.Minute)
	checktest.Err(t, err, ErrNoWatchdog)
	_, err = os.Stat(filepath.Join(n.cfg.RunDir, armedFile))
	checktest.Err(t, err, os.ErrNotExist)
}

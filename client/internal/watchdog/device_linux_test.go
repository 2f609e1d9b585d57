package watchdog

import (
	"cmp"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/client/internal/checktest"
)

// fakeDriver is an open device of a driver.
type fakeDriver struct {
	identity string
	options  uint32
	// setErr and writeErr are returned by these calls.
	setErr, writeErr error

	// pre is the pretimeout in seconds. With keepsPre a request to change it is ignored, and each timeout sets it to a nonzero derivedPre.
	pre, derivedPre      int
	keepsPre             bool
	getPreErr, setPreErr error

	seconds int
	written string
	closed  bool
}

func (d *fakeDriver) support() (*unix.WatchdogInfo, error) {
	info := &unix.WatchdogInfo{Options: d.options}
	copy(info.Identity[:], d.identity)
	return info, nil
}

func (d *fakeDriver) setTimeout(seconds int) error {
	if d.identity == ipmiIdentity && d.pre > seconds {
		return unix.EINVAL
	}
	d.pre = cmp.Or(d.derivedPre, d.pre)
	if d.setErr == nil || d.identity == ipmiIdentity { // that driver keeps the number before it asks the BMC
		d.seconds = seconds
	}
	return d.setErr
}

func (d *fakeDriver) timeout() (int, error) { return d.seconds, nil }

func (d *fakeDriver) setPretimeout(seconds int) error {
	if d.setPreErr == nil && !d.keepsPre {
		d.pre = seconds
	}
	return d.setPreErr
}

func (d *fakeDriver) pretimeout() (int, error) {
	if d.getPreErr != nil {
		return 0, d.getPreErr
	}
	return d.pre, nil
}

func (d *fakeDriver) Write(b []byte) (int, error) {
	d.written += string(b)
	return len(b), d.writeErr
}

func (d *fakeDriver) Close() error {
	d.closed = true
	return nil
}

var quiet = slog.New(slog.DiscardHandler)

// fakeHost returns a machine with these files and kernel messages, on which os.DevNull is listed as a watchdog.
func fakeHost(t *testing.T, files map[string]string, log string) *watchdogHost {
	t.Helper()
	h := localHost(&Config{}, quiet)
	h.root, h.kernelLog = t.TempDir(), func() string { return log }
	h.open = func(string) (watchdogFile, error) {
		t.Error("the device is opened")
		return nil, os.ErrPermission
	}
	write := func(name, text string) {
		path := filepath.Join(h.root, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text+"\n"), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	write("sys/dev/char/1:3/dev", "1:3")
	for name, text := range files {
		write(name, text)
	}
	if err := os.Symlink("../../class/watchdog", filepath.Join(h.root, "sys/dev/char/1:3/subsystem")); err != nil {
		t.Fatal(err)
	}
	return h
}

const ipmiAction = "sys/module/ipmi_watchdog/parameters/action"

func TestArmWatchdog_Drivers(t *testing.T) {
	type files = map[string]string
	ipmi, softdog := fakeDriver{identity: "IPMI"}, fakeDriver{identity: "Software Watchdog", options: unix.WDIOF_MAGICCLOSE}
	const logged = "<6>[ 3.1] softdog: initialized. soft_noboot=%d soft_margin=60 sec soft_panic=0 (nowayout=0)\n"
	boots, ignores := strings.Replace(logged, "%d", "0", 1), strings.Replace(logged, "%d", "1", 1)
	option := files{"etc/modprobe.d/a.conf": "options softdog soft_margin=5 soft_noboot=1"}
	for name, c := range map[string]struct {
		driver        fakeDriver
		files         files
		log           string
		timeout, want time.Duration
		err           error
	}{
		"rounded up":          {driver: softdog, log: boots, timeout: 1500 * time.Millisecond, want: 2 * time.Second},
		"fixed timeout":       {driver: fakeDriver{options: unix.WDIOF_MAGICCLOSE, seconds: 30, setErr: unix.EOPNOTSUPP}, want: 30 * time.Second},
		"no magic close":      {driver: fakeDriver{identity: "other"}, err: errNoMagicClose},
		"IPMI":                {driver: ipmi, files: files{ipmiAction: "reset"}, timeout: time.Minute, want: time.Minute},
		"IPMI, long timeout":  {driver: ipmi, files: files{ipmiAction: "power_cycle"}, timeout: 2 * time.Hour, want: 6553 * time.Second},
		"IPMI, action=none":   {driver: ipmi, files: files{ipmiAction: "none"}, err: ErrNoWatchdog},
		"IPMI, unknown":       {driver: ipmi, err: ErrNoWatchdog},
		"IPMI, no timeout":    {driver: fakeDriver{identity: "IPMI", setErr: unix.EIO}, files: files{ipmiAction: "reset"}, err: unix.EIO},
		"IPMI, no start":      {driver: fakeDriver{identity: "IPMI", writeErr: unix.EIO}, files: files{ipmiAction: "reset"}, timeout: time.Minute, err: unix.EIO},
		"soft_noboot, logged": {driver: softdog, log: boots + ignores, err: ErrNoWatchdog},
		"softdog, reloaded":   {driver: softdog, log: ignores + boots, files: option, timeout: time.Second, want: time.Second},
		"soft_noboot, option": {driver: softdog, files: option, err: ErrNoWatchdog},
		"soft_noboot, boot":   {driver: softdog, files: files{"proc/cmdline": "ro softdog.soft_noboot=1"}, err: ErrNoWatchdog},
		"soft_noboot, comment": {
			driver: softdog, files: files{"etc/modprobe.d/a.conf": "# options softdog soft_noboot=1"}, timeout: time.Second, want: time.Second,
		},
	} {
		h := fakeHost(t, c.files, c.log)
		h.open = func(string) (watchdogFile, error) { return &c.driver, nil }
		open, timeout, err := h.arm(os.DevNull, c.timeout)
		if timeout != c.want || !errors.Is(err, c.err) {
			t.Errorf("%s: %v, %v; want %v, %v", name, timeout, err, c.want, c.err)
		}
		if d := c.driver; open == nil || d.closed || strings.Contains(d.written, "V") || err == nil && d.written != "." {
			t.Errorf("%s: after %v the device has got %q, closed: %v", name, err, d.written, d.closed)
		}
	}
}

// The story softdog of deploy/ci/kernel.sh checks the case "cleared" with a real driver.
func TestArmWatchdog_Pretimeout(t *testing.T) {
	const has, lacks = unix.WDIOF_MAGICCLOSE | unix.WDIOF_PRETIMEOUT, unix.WDIOF_MAGICCLOSE
	for name, c := range map[string]struct {
		driver fakeDriver
		// left is the pretimeout of an armed device, and rejected is in the error of any other.
		left     int
		rejected string
	}{
		"cleared":                {driver: fakeDriver{options: has, pre: 9}},
		"emulated by the kernel": {driver: fakeDriver{options: lacks, pre: 9}},
		"IPMI, above timeout":    {driver: fakeDriver{identity: ipmiIdentity, pre: 20}},
		"restored by timeout":    {driver: fakeDriver{options: has, pre: 15, derivedPre: 9}},
		"created by timeout":     {driver: fakeDriver{options: has, derivedPre: 9}},
		"not reported":           {driver: fakeDriver{options: has, pre: 9, getPreErr: unix.ENOTTY}},
		"old driver without":     {driver: fakeDriver{options: lacks, getPreErr: unix.ENOTTY, setPreErr: unix.ENOTTY}},
		"stays":                  {driver: fakeDriver{options: has, pre: 4, setPreErr: unix.EINVAL}, left: 4},
		"stays silently":         {driver: fakeDriver{options: has, pre: 1, keepsPre: true}, left: 1},
		"stays, half":            {driver: fakeDriver{options: has, pre: 5, keepsPre: true}, rejected: "set watchdog_timeout above 10s"},
		"stays, above timeout":   {driver: fakeDriver{options: has, pre: 15, setPreErr: unix.EINVAL}, rejected: "set watchdog_timeout above 30s"},
		"unknown":                {driver: fakeDriver{options: has, pre: 9, getPreErr: unix.ENOTTY, setPreErr: unix.ENOTTY}, rejected: "neither read"},
	} {
		d := &c.driver
		d.seconds = 30
		h := fakeHost(t, map[string]string{ipmiAction: "reset"}, "")
		h.open = func(string) (watchdogFile, error) { return d, nil }
		open, timeout, err := h.arm(os.DevNull, 10*time.Second)
		switch {
		case c.rejected != "":
			if !errors.Is(err, ErrNoWatchdog) || !strings.Contains(err.Error(), c.rejected) || open == nil || d.seconds != 30 {
				t.Errorf("%s: %v, with a timeout of %d s; want %q and 30 s", name, err, d.seconds, c.rejected)
			}
		case err != nil || timeout != 10*time.Second:
			t.Errorf("%s: %v, %v", name, timeout, err)
		case d.pre != c.left || open.Pretimeout() != time.Duration(c.left)*time.Second:
			t.Errorf("%s: the pretimeout is %d s and reported as %v, want %d s", name, d.pre, open.Pretimeout(), c.left)
		}
	}
}

func TestInspectWatchdog_DoesNotOpen(t *testing.T) {
	const identity = "sys/dev/char/1:3/identity"
	info, err := fakeHost(t, map[string]string{identity: "iTCO_wdt"}, "").inspect(os.DevNull, time.Minute)
	if err != nil || info != (Info{ResetWithin: 2 * time.Minute}) {
		t.Errorf("%+v, %v", info, err)
	}
	noBoot := map[string]string{identity: softdogIdentity, "proc/cmdline": "softdog.soft_noboot=1"}
	_, err = fakeHost(t, noBoot, "").inspect(os.DevNull, time.Minute)
	checktest.Err(t, err, ErrNoWatchdog)

	checktest.Err(t, fakeHost(t, map[string]string{ipmiAction: "none"}, "").checkFirstDevice(), ErrNoWatchdog)
	if err := fakeHost(t, map[string]string{ipmiAction: "reset"}, "").checkFirstDevice(); err != nil {
		t.Error(err)
	}
}

func TestArmWatchdog_NoWatchdog(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "file")
	_, _, err := localHost(&Config{}, quiet).arm(file, time.Second)
	checktest.Err(t, err, os.ErrNotExist)
	if err := os.WriteFile(file, []byte("data"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{os.DevNull, "/dev/zero", "/dev/urandom", file, dir} {
		_, _, err := localHost(&Config{}, quiet).arm(path, time.Second)
		_, seen := Inspect(path, time.Second)
		if !errors.Is(err, ErrNoWatchdog) || !errors.Is(seen, ErrNoWatchdog) {
			t.Errorf("%s: arm: %v; Inspect: %v", path, err, seen)
		}
	}
	if text, err := os.ReadFile(file); string(text) != "data" {
		t.Errorf("the file has %q (%v)", text, err)
	}
}

func TestArmWatchdog_Pipe(t *testing.T) {
	path := filepath.Join(t.TempDir(), "pipe")
	if err := unix.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	if info, err := Inspect(path, time.Second); err != nil || info.Warning == "" {
		t.Errorf("%+v, %v", info, err)
	}
	for want, end := range map[string]func(Device) error{"..V": Device.Disarm, "..": Device.LeaveArmed} {
		reader, err := os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0)
		if err != nil {
			t.Fatal(err)
		}
		d, timeout, err := localHost(&Config{}, quiet).arm(path, 7*time.Second)
		if err != nil || timeout != 7*time.Second {
			t.Fatalf("%v, %v", timeout, err)
		}
		if err := errors.Join(d.Feed(), end(d)); err != nil {
			t.Fatal(err)
		}
		if text, err := io.ReadAll(reader); string(text) != want || reader.Close() != nil {
			t.Errorf("the pipe got %q, want %q (%v)", text, want, err)
		}
	}
}

package watchdog

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// watchdogHost is the machine whose watchdog is used. Tests replace its parts.
type watchdogHost struct {
	// root has sys, proc and the directories of modprobe.
	root      string
	kernelLog func() string
	open      func(path string) (watchdogFile, error)
	// runDir may be empty; see mux.stamp.
	runDir    string
	sinceBoot func() time.Duration
	log       *slog.Logger
}

func localHost(cfg *Config, log *slog.Logger) *watchdogHost {
	return &watchdogHost{root: "/", kernelLog: readKernelLog, open: openDevice, runDir: cfg.RunDir, sinceBoot: cfg.SinceBoot, log: log}
}

// watchdogFile is an open character device.
type watchdogFile interface {
	io.WriteCloser
	support() (*unix.WatchdogInfo, error)
	setTimeout(seconds int) error
	timeout() (seconds int, err error)
	setPretimeout(seconds int) error
	pretimeout() (seconds int, err error)
}

type kernelFile struct{ *os.File }

// openDevice neither waits for a serial line nor takes a terminal, if path names one.
func openDevice(path string) (watchdogFile, error) {
	file, err := os.OpenFile(path, os.O_WRONLY|unix.O_NONBLOCK|unix.O_NOCTTY, 0)
	return kernelFile{file}, err
}

func (f kernelFile) support() (*unix.WatchdogInfo, error) {
	return unix.IoctlGetWatchdogInfo(int(f.Fd()))
}

func (f kernelFile) setTimeout(seconds int) error {
	return unix.IoctlSetPointerInt(int(f.Fd()), unix.WDIOC_SETTIMEOUT, seconds)
}

func (f kernelFile) timeout() (int, error) {
	seconds, err := unix.IoctlGetUint32(int(f.Fd()), unix.WDIOC_GETTIMEOUT)
	return int(seconds), err
}

func (f kernelFile) setPretimeout(seconds int) error {
	return unix.IoctlSetPointerInt(int(f.Fd()), unix.WDIOC_SETPRETIMEOUT, seconds)
}

func (f kernelFile) pretimeout() (int, error) {
	seconds, err := unix.IoctlGetUint32(int(f.Fd()), unix.WDIOC_GETPRETIMEOUT)
	return int(seconds), err
}

// device is a watchdog that any byte feeds, and that close disarms only right after a 'V' (magic close).
type device struct {
	file       io.WriteCloser
	pretimeout time.Duration
}

func (d device) Pretimeout() time.Duration { return d.pretimeout }

func (d device) Feed() error {
	_, err := d.file.Write([]byte{'.'})
	return err
}

func (d device) Disarm() error {
	_, err := d.file.Write([]byte{'V'})
	return errors.Join(err, d.file.Close())
}

func (d device) LeaveArmed() error { return d.file.Close() }

// start feeds the device once: the timer of the IPMI driver starts with that, not with the open.
func (d device) start(timeout time.Duration) (Device, time.Duration, error) {
	if err := d.Feed(); err != nil {
		return d, 0, fmt.Errorf("cannot start it: %w", err)
	}
	return d, timeout, nil
}

// noWatchdog returns an error that wraps ErrNoWatchdog.
func noWatchdog(why string) error { return fmt.Errorf("%w: %s", ErrNoWatchdog, why) }

const (
	fileHint   = "it is a file, directory or block device"
	deviceHint = "it is another kind of device"
)

// inspect implements Watchdog.Inspect.
func (h *watchdogHost) inspect(path string, timeout time.Duration) (Info, error) {
	stat, err := os.Stat(path)
	if err != nil {
		return Info{}, err
	}
	info := Info{ResetWithin: 2 * timeout}
	switch mode := stat.Mode(); {
	case mode&fs.ModeNamedPipe != 0:
		info.Warning = "it is a named pipe: locks are safe only if the process that reads it resets this machine in time"
	case mode&fs.ModeSocket != 0:
		info.ResetWithin, err = 2*muxTimeout, h.checkFirstDevice()
		if filepath.Base(path) != muxSocket {
			info.Warning = "it is a socket and taken for watchdog-mux, although it is not named " + muxSocket
		}
	case mode&fs.ModeCharDevice == 0:
		err = noWatchdog(fileHint)
	default:
		switch number := deviceNumber(stat); {
		case number == firstWatchdog:
			err = h.checkFirstDevice()
		case h.isWatchdog(number):
			err = h.checkDriver(h.read("sys/dev/char", number, "identity"))
		default:
			err = noWatchdog(deviceHint)
		}
	}
	return info, err
}

// arm opens a watchdog, sets its timeout, and returns the timeout that it has. Nothing is written to what is no watchdog.
// A device that is returned with an error is open: its timer may be that of an earlier process, so only the caller may stop it.
func (h *watchdogHost) arm(path string, timeout time.Duration) (Device, time.Duration, error) {
	stat, err := os.Stat(path)
	if err != nil {
		return nil, 0, err
	}
	switch mode := stat.Mode(); {
	case mode&fs.ModeNamedPipe != 0:
		file, err := os.OpenFile(path, os.O_WRONLY, 0)
		if err != nil {
			return nil, 0, err
		}
		return device{file: file}.start(timeout)
	case mode&fs.ModeSocket != 0:
		return h.armMux(path)
	case mode&fs.ModeCharDevice == 0:
		return nil, 0, noWatchdog(fileHint)
	}
	return h.armDevice(path, h.isWatchdog(deviceNumber(stat)), timeout)
}

// armDevice arms a character device. listed says that the kernel lists it as a watchdog; without sysfs it may be one anyway.
func (h *watchdogHost) armDevice(path string, listed bool, timeout time.Duration) (Device, time.Duration, error) {
	file, err := h.open(path)
	switch {
	case err != nil && !listed:
		return nil, 0, noWatchdog(deviceHint + ": " + err.Error())
	case errors.Is(err, unix.EBUSY):
		return nil, 0, fmt.Errorf("another process has it open, maybe systemd (RuntimeWatchdogSec), sbd or watchdog-mux: %w", err)
	case err != nil:
		return nil, 0, err
	}
	info, err := file.support()
	if err != nil && !listed {
		return nil, 0, errors.Join(noWatchdog(deviceHint), file.Close())
	}
	d := device{file: file}
	if err != nil {
		return d, 0, noWatchdog("cannot read its features: " + err.Error())
	}
	if timeout, d.pretimeout, err = h.prepare(file, info, timeout); err != nil {
		return d, 0, err
	}
	return d.start(timeout)
}

// prepare sets a device up, and returns the timeout and the pretimeout that it has after that.
func (h *watchdogHost) prepare(file watchdogFile, info *unix.WatchdogInfo, wanted time.Duration) (timeout, pretimeout time.Duration, err error) {
	// First, because the timer runs already, and a BMC rejects a timeout that is shorter than its pretimeout.
	if _, err := h.clearPretimeout(file, info); err != nil {
		return 0, 0, err
	}
	previous, _ := file.timeout() // a failure is reported below
	if err := h.requestTimeout(file, info, wanted); err != nil {
		return 0, 0, err
	}
	// Again, because some drivers derive a pretimeout from the timeout. That may change the timeout, so it is read last.
	if pretimeout, err = h.clearPretimeout(file, info); err != nil {
		return 0, 0, err
	}
	seconds, err := file.timeout()
	if err != nil {
		return 0, 0, fmt.Errorf("cannot read its timeout: %w", err)
	}
	timeout = time.Duration(seconds) * time.Second
	if timeout < MinTimeout || timeout > MaxTimeout {
		return 0, 0, fmt.Errorf("its timeout is %v, must be %v to %v", timeout, MinTimeout, MaxTimeout)
	}
	if err := checkPretimeout(pretimeout, timeout); err != nil {
		if previous > seconds {
			_ = file.setTimeout(previous) // nothing feeds it until the servers have agreed that it is disarmed
		}
		return 0, 0, err
	}
	return timeout, pretimeout, nil
}

// requestTimeout checks the driver and asks it for a timeout. The device may keep another one.
func (h *watchdogHost) requestTimeout(file watchdogFile, info *unix.WatchdogInfo, timeout time.Duration) error {
	identity := unix.ByteSliceToString(info.Identity[:])
	if err := h.checkDriver(identity); err != nil {
		return err
	}
	seconds := int((timeout + time.Second - 1) / time.Second)
	if identity == ipmiIdentity { // it has magic close, but reports no features
		seconds = min(seconds, maxIPMISeconds)
	} else if info.Options&unix.WDIOF_MAGICCLOSE == 0 {
		return errNoMagicClose
	}

	setErr := file.setTimeout(seconds) // fails if the timeout is fixed
	if setErr != nil && identity == ipmiIdentity {
		return fmt.Errorf("the BMC does not take the timeout: %w", setErr) // the driver would report it all the same
	}
	return nil
}

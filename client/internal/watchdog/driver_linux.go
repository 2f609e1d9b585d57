package watchdog

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	// firstWatchdog is the device number of /dev/watchdog.
	firstWatchdog = "10:130"

	ipmiIdentity    = "IPMI"
	softdogIdentity = "Software Watchdog"
	// maxIPMISeconds fits the BMC's counter of 16 bits, in tenths of a second. The driver lets it overflow.
	maxIPMISeconds = 6553
)

// deviceNumber returns MAJOR:MINOR.
func deviceNumber(stat fs.FileInfo) string {
	sys, ok := stat.Sys().(*syscall.Stat_t)
	if !ok {
		return ""
	}
	number := uint64(sys.Rdev) //nolint:unconvert // it has 32 bits on some CPUs
	return fmt.Sprintf("%d:%d", unix.Major(number), unix.Minor(number))
}

// read returns the text of a file, "" if it cannot be read.
func (h *watchdogHost) read(path ...string) string {
	text, _ := os.ReadFile(filepath.Join(h.root, filepath.Join(path...)))
	return strings.TrimSpace(string(text))
}

// isWatchdog reports whether the kernel lists a character device as a watchdog.
func (h *watchdogHost) isWatchdog(number string) bool {
	class, _ := os.Readlink(filepath.Join(h.root, "sys/dev/char", number, "subsystem"))
	return number == firstWatchdog || filepath.Base(class) == "watchdog"
}

// checkFirstDevice is checkDriver for /dev/watchdog without opening it. The IPMI driver is not in the class of watchdogs,
// and gets that name only if the class has no watchdog0.
func (h *watchdogHost) checkFirstDevice() error {
	if _, err := os.Stat(filepath.Join(h.root, "sys/class/watchdog/watchdog0")); err == nil {
		return h.checkDriver(h.read("sys/class/watchdog/watchdog0/identity"))
	}
	if _, err := os.Stat(filepath.Join(h.root, "sys/module/ipmi_watchdog")); err == nil {
		return h.checkDriver(ipmiIdentity)
	}
	return nil
}

// checkDriver returns an error that wraps ErrNoWatchdog if a driver is set up not to reset the machine.
func (h *watchdogHost) checkDriver(identity string) error {
	switch identity {
	case ipmiIdentity:
		const parameter = "sys/module/ipmi_watchdog/parameters/action"
		switch action := h.read(parameter); action {
		case "reset", "power_cycle", "power_off":
		case "":
			return noWatchdog("cannot read /" + parameter)
		default:
			return noWatchdog("ipmi_watchdog has action=" + action + "; load it with action=reset")
		}
	case softdogIdentity:
		if h.softdogIgnoresTimeout() {
			return noWatchdog("softdog is loaded with soft_noboot; load it without")
		}
	}
	return nil
}

// Where soft_noboot can be seen. The module does not show it in sysfs.
var (
	noBootLogged  = regexp.MustCompile(`softdog: .*initialized\. soft_noboot=(\S+)`)
	noBootOption  = regexp.MustCompile(`(?m)^\s*options\s+softdog\s(?:[^#\n]*\s)?soft[_-]noboot=(\S+)`)
	noBootCommand = regexp.MustCompile(`\bsoftdog\.soft[_-]noboot=(\S+)`)
)

// softdogIgnoresTimeout reports whether softdog has soft_noboot. What it logged when it was loaded decides. If the kernel's log
// has dropped that, the kernel's command line and the options of modprobe do.
func (h *watchdogHost) softdogIgnoresTimeout() bool {
	isSet := func(match []string) bool {
		value, err := strconv.ParseInt(strings.Trim(match[1], `"`), 0, 64)
		return err != nil || value != 0
	}
	last := func(pattern *regexp.Regexp, text string) []string {
		if all := pattern.FindAllStringSubmatch(text, -1); len(all) > 0 {
			return all[len(all)-1]
		}
		return nil
	}
	for _, match := range [][]string{last(noBootLogged, h.kernelLog()), last(noBootCommand, h.read("proc/cmdline"))} {
		if match != nil {
			return isSet(match)
		}
	}
	for _, dir := range []string{"etc", "run", "usr/local/lib", "usr/lib", "lib"} {
		files, _ := os.ReadDir(filepath.Join(h.root, dir, "modprobe.d")) // most do not exist
		for _, f := range files {
			match := last(noBootOption, h.read(dir, "modprobe.d", f.Name()))
			if strings.HasSuffix(f.Name(), ".conf") && match != nil && isSet(match) {
				return true
			}
		}
	}
	return false
}

// readKernelLog returns "" if this process may not read the log.
func readKernelLog() string {
	size, err := unix.Klogctl(unix.SYSLOG_ACTION_SIZE_BUFFER, nil)
	if err != nil {
		return ""
	}
	text := make([]byte, 2*size) // the size does not include the prefixes of the lines
	if size, err = unix.Klogctl(unix.SYSLOG_ACTION_READ_ALL, text); err != nil {
		return ""
	}
	return string(text[:size])
}

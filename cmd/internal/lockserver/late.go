package lockserver

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/internal/settings"
	"lock_gulmd/proto/host"
	"lock_gulmd/server"
)

// A server outlives what comes late while its machine boots: an address, the host's name, the
// time, a mount, room on the disk. It says what it waits for, and goes on. It exits only for what a person must
// change.

const (
	// latePause is the wait between two attempts to start.
	latePause = 500 * time.Millisecond
	// lateLogPeriod is the time in which the same reason is logged only once.
	lateLogPeriod = time.Minute
	// busyLimit is how long an address or a data folder may be in use by an earlier process of
	// this server that is about to end. After that the server exits: another one runs.
	busyLimit = 5 * time.Second
)

// lateError is an error that passes without a change of the configuration.
type lateError struct{ error }

// Unwrap returns the cause.
func (e lateError) Unwrap() error { return e.error }

// waitsAfter reports whether another attempt to start may succeed after an error. waited is how
// long the server has tried already.
func waitsAfter(err error, waited time.Duration) bool {
	busy := errors.Is(err, syscall.EADDRINUSE) || errors.Is(err, server.ErrLocked)
	full := errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
	return addressMissing(err) || full || busy && waited < busyLimit
}

// addressMissing reports whether an error of listening means that this machine does not have the
// address. Of an address with a zone, such as fe80::1%eth0, the interface may be missing too, which is
// an invalid argument for the kernel.
func addressMissing(err error) bool {
	var listen *net.OpError
	return errors.Is(err, syscall.EADDRNOTAVAIL) || errors.Is(err, syscall.EINVAL) && errors.As(err, &listen)
}

// reportWait logs what the start of the server waits for, unless it was logged lately, and tells
// systemd.
func (d *daemon) reportWait(err error) {
	text := strings.ReplaceAll(err.Error(), "\n", "; ")
	if text == d.waitsFor && time.Since(d.waitLogged) < lateLogPeriod {
		return
	}
	d.waitsFor, d.waitLogged = text, time.Now()
	d.log.Warn("cannot start yet, will retry", "server", d.self.Name, "err", text)
	d.notify("STATUS=waiting: " + text)
}

// awaitConfiguration reads the configuration again until nothing that it depends on is late. It
// returns false, and the exit status, if a signal or a fault comes first.
func (d *daemon) awaitConfiguration(read func() (*configuration, []string)) (status int, ready bool) {
	for d.late != nil {
		d.reportWait(d.late)
		select {
		case <-time.After(latePause):
		case sig := <-d.signals:
			if sig != syscall.SIGHUP {
				d.log.Info("stopped while starting", "signal", sig.String())
				return ExitOK, false
			}
		}

		c, faults := read()
		if len(faults) > 0 {
			d.log.Error("cannot start", "err", strings.Join(faults, "; "))
			return ExitConfig, false
		}
		d.configuration = c
	}
	return ExitOK, true
}

// lateHostName returns the error of findSelf as a lateError if the host may get another name by
// itself: it is not the one in /etc/hostname, so it comes from DHCP or the like.
func lateHostName(cluster *ccs.Config, err error) error {
	hostname, _ := os.Hostname()
	fixed, _ := host.ReadFile("/etc/hostname", host.MaxText)
	if _, isNode := cluster.Node(hostname); isNode || !mayBeRenamed(hostname, string(fixed)) {
		return err
	}
	return lateError{err}
}

// mayBeRenamed reports whether a host has a provisional name. fixed is the content of
// /etc/hostname.
func mayBeRenamed(host, fixed string) bool {
	short, _, _ := strings.Cut(host, ".")
	provisional := short == "" || short == "(none)" || strings.HasPrefix(short, "localhost")
	return provisional || strings.TrimSpace(fixed) != host
}

// checkMounted returns a lateError if a folder is on a file system that is listed in /etc/fstab
// but not mounted, or mounted read-only.
func checkMounted(dir string) error {
	if err := settings.CheckCreatable(dir); errors.Is(err, syscall.EROFS) {
		return lateError{fmt.Errorf("data_dir: %s: %w: mount it for writing", dir, syscall.EROFS)}
	}
	fstab, err := host.ReadFile("/etc/fstab", host.MaxText)
	if err != nil {
		return nil // there is none in most containers
	}
	mounted, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return nil
	}
	if real, err := filepath.EvalSymlinks(dir); err == nil {
		dir = real
	}
	if point := missingMount(dir, string(fstab), string(mounted)); point != "" {
		return lateError{fmt.Errorf("data_dir: %s is not mounted, although /etc/fstab lists it: mount it, or remove it there", point)}
	}
	return nil
}

// missingMount returns the mount point that a folder is on by the text of fstab, or "" if it is
// in the text of mountinfo, or the folder is on the root file system.
func missingMount(dir, fstab, mountinfo string) string {
	point := ""
	for line := range strings.Lines(fstab) {
		fields := strings.FieldsFunc(line, func(r rune) bool { return r == ' ' || r == '\t' || r == '\n' }) // a path may have other white space
		if len(fields) < 3 || strings.HasPrefix(line, "#") {
			continue
		}
		at := filepath.Clean(host.UnescapeMount(fields[1]))
		below := at != "/" && (dir == at || strings.HasPrefix(dir, at+"/"))
		if below && len(at) > len(point) {
			point = at
		}
	}

	if slices.ContainsFunc(host.Mounts(mountinfo), func(m host.Mount) bool { return m.Point == point }) {
		return ""
	}
	return point
}

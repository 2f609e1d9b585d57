//go:build !linux

package watchdog

import (
	"errors"
	"log/slog"
	"time"
)

var errOnlyLinux = errors.New("watchdogs are supported on Linux only")

// watchdogHost has no watchdogs: only those of Linux are supported.
type watchdogHost struct{}

func localHost(*Config, *slog.Logger) *watchdogHost { return &watchdogHost{} }

func (*watchdogHost) inspect(string, time.Duration) (Info, error) {
	return Info{}, errOnlyLinux
}

func (*watchdogHost) arm(string, time.Duration) (Device, time.Duration, error) {
	return nil, 0, errOnlyLinux
}

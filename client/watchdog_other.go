//go:build !linux

package client

import (
	"errors"
	"time"
)

var errOnlyLinux = errors.New("watchdogs are supported on Linux only")

// watchdogHost has no watchdogs: only those of Linux are supported.
type watchdogHost struct{}

func localHost(*Config) *watchdogHost { return &watchdogHost{} }

func (*watchdogHost) inspect(string, time.Duration) (WatchdogInfo, error) {
	return WatchdogInfo{}, errOnlyLinux
}

func (*watchdogHost) arm(string, time.Duration) (armedWatchdog, time.Duration, error) {
	return nil, 0, errOnlyLinux
}

package host

import (
	"time"

	"golang.org/x/sys/unix"
)

// SinceBoot returns the time since the boot, suspends included, as the caller's time namespace shows it. A synctest bubble does not
// change it. It is 0 if the clock cannot be read, which every Linux since 2.6.39 has.
func SinceBoot() time.Duration {
	var now unix.Timespec
	if unix.ClockGettime(unix.CLOCK_BOOTTIME, &now) != nil {
		return 0
	}
	return time.Duration(now.Nano())
}

package live

import (
	"time"

	"golang.org/x/sys/unix"
)

// suspendedTime returns for how long the machine was suspended since it was started:
// CLOCK_BOOTTIME, which counts that time, less CLOCK_MONOTONIC, which does not. The clocks are read
// one after the other. A delay in between makes the result too great, so the least of three is
// taken; what is left of the error only makes locks look older.
func suspendedTime() time.Duration {
	least := time.Duration(-1)
	for range 3 {
		var monotonic, boot unix.Timespec
		if unix.ClockGettime(unix.CLOCK_MONOTONIC, &monotonic) != nil || unix.ClockGettime(unix.CLOCK_BOOTTIME, &boot) != nil {
			return 0 // a kernel before 2.6.39
		}
		d := time.Duration(boot.Nano() - monotonic.Nano())
		if least < 0 || d < least {
			least = d
		}
	}
	return max(least, 0)
}

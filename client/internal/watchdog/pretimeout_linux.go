package watchdog

import (
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

// A pretimeout is an interrupt some seconds before the reset, which many kernels answer with a panic: hpwdt has one of 9 s by default.
// It can only stop the machine earlier, so the promise to the servers ignores it.

// clearPretimeout turns the pretimeout off, and returns what is left of it. The error says that this is unknown.
func (h *watchdogHost) clearPretimeout(file watchdogFile, info *unix.WatchdogInfo) (time.Duration, error) {
	before, err := file.pretimeout()
	if err == nil && before == 0 {
		return 0, nil // some drivers enable the interrupt whenever it is set, even to 0
	}
	// It is tried whatever the options say: ipmi_watchdog lists none, and the kernel can emulate a pretimeout for any driver.
	setErr := file.setPretimeout(0)
	left, err := file.pretimeout()
	if err != nil && setErr != nil && info.Options&unix.WDIOF_PRETIMEOUT != 0 {
		return 0, noWatchdog(fmt.Sprintf("its pretimeout can be neither read (%v) nor turned off (%v); load its driver without one", err, setErr))
	}
	if before > 0 && left == 0 {
		h.log.Info("watchdog's pretimeout is turned off", "dur", time.Duration(before)*time.Second)
	}
	return time.Duration(left) * time.Second, nil
}

// checkPretimeout rejects a pretimeout that a healthy node could reach. Nothing feeds the device while its daemon restarts, and
// one that cannot be stopped is fed by the kernel only at half of its timeout.
func checkPretimeout(pretimeout, timeout time.Duration) error {
	if 2*pretimeout < timeout {
		return nil
	}
	return noWatchdog(fmt.Sprintf("its pretimeout of %v cannot be turned off, and leaves too little of the timeout of %v; set watchdog_timeout above %v",
		pretimeout, timeout, 2*pretimeout))
}

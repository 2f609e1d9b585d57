package names

// Watchdog is what a process has promised about the watchdog of its machine. The zero value is no promise.
//
// The log, snapshots and the fields watchdog_ms have it as one number. Only Encode and DecodeWatchdog know that form.
type Watchdog struct {
	// ResetMs is the longest time from the loss of the process's locks until the machine is reset, milliseconds.
	ResetMs int64
	// AsksIdle: the process asks to feed the watchdog while it holds nothing. Never set without ResetMs.
	AsksIdle bool
	// Void withdraws the watchdogs of the whole incarnation. Never set with another field.
	Void bool
}

// WatchdogVoid is the number for Watchdog.Void. It stems from level 1, where the number of a session could only grow.
const WatchdogVoid = 86_399_999

// WatchdogOf returns the promise for a device with a timeout of so many milliseconds. The time is twice the timeout, since the
// kernel may delay the last feed.
func WatchdogOf(timeout int64, asksIdle bool) Watchdog {
	if asksIdle {
		return Watchdog{ResetMs: min(2*timeout+1, WatchdogVoid-2), AsksIdle: true} // a time that Encode keeps as it is
	}
	return Watchdog{ResetMs: 2 * timeout}
}

// WatchdogTimeout returns the timeout of the device for a Watchdog.ResetMs.
func WatchdogTimeout(resetMs int64) int64 { return resetMs / 2 }

// DecodeWatchdog returns the meaning of a stored or sent number: WatchdogVoid is a withdrawal, any other number is the time, and an
// odd one also asks for the idle mode. Encode restores every number, also one that the servers reject.
func DecodeWatchdog(number int64) Watchdog {
	if number == WatchdogVoid {
		return Watchdog{Void: true}
	}
	return Watchdog{ResetMs: number, AsksIdle: number%2 == 1}
}

// Encode returns the number to store or send. A time that would say the wrong thing about the idle mode is rounded up.
func (w Watchdog) Encode() int64 {
	if w.Void {
		return WatchdogVoid
	}
	if isOdd := w.ResetMs%2 == 1; isOdd != w.AsksIdle {
		return w.ResetMs + 1
	}
	return w.ResetMs
}

// IsSet reports whether the process has said anything: a time or a withdrawal.
func (w Watchdog) IsSet() bool { return w != Watchdog{} }

// IsArmed reports whether the watchdog resets the machine, at least while it is not idle.
func (w Watchdog) IsArmed() bool { return w.ResetMs > 0 }

// AlwaysResets reports whether the watchdog resets an idle machine too.
func (w Watchdog) AlwaysResets() bool { return w.IsArmed() && !w.AsksIdle }

// Longer returns the promise after which the servers have to wait longer. A withdrawal counts as almost a day.
func (w Watchdog) Longer(other Watchdog) Watchdog {
	if other.Encode() > w.Encode() {
		return other
	}
	return w
}

package names

// WatchdogVoid withdraws the watchdogs of an incarnation below level 2, where times only grow. Servers that do not know it wait
// for a day.
const WatchdogVoid = 86_399_999

// EncodeWatchdog returns the number for a device with a timeout of so many milliseconds. The time is twice the timeout, since the
// kernel may delay the last feed. The result is never Void.
func EncodeWatchdog(timeout int64, asksIdle bool) int64 {
	ms := 2 * timeout
	if asksIdle {
		return min(ms+1, WatchdogVoid-2)
	}
	return ms
}

// WatchdogTimeout returns the timeout of the device for which Encode has returned a number.
func WatchdogTimeout(ms int64) int64 { return ms / 2 }

// WatchdogAsksIdle reports whether a number says that the node asks to feed its watchdog while idle.
func WatchdogAsksIdle(ms int64) bool { return ms%2 == 1 && ms != WatchdogVoid }

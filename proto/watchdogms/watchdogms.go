// Package watchdogms encodes what a node says about its watchdog in LoginRequest.watchdog_ms, which servers of every level
// record. Besides a time in milliseconds, that number says:
//
//	0           there is no watchdog
//	even        it resets the machine whenever the session is lost
//	odd         the node asks to feed it while idle
//	86399999    the watchdogs of the incarnation are withdrawn
//
// The log depends on this: a change needs a new level.
package watchdogms

// Void withdraws the watchdogs of an incarnation below level 2, where times only grow. Servers that do not know it wait
// for a day.
const Void = 86_399_999

// Encode returns the number for a device with a timeout of so many milliseconds. The time is twice the timeout, since the
// kernel may delay the last feed. The result is never Void.
func Encode(timeout int64, asksIdle bool) int64 {
	ms := 2 * timeout
	if asksIdle {
		return min(ms+1, Void-2)
	}
	return ms
}

// Timeout returns the timeout of the device for which Encode has returned a number.
func Timeout(ms int64) int64 { return ms / 2 }

// AsksIdle reports whether a number says that the node asks to feed its watchdog while idle.
func AsksIdle(ms int64) bool { return ms%2 == 1 && ms != Void }

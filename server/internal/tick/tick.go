// Package tick has what the loops of a lock server use to keep time and to wake each other.
package tick

import "time"

// Later returns the later of two times.
func Later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// WakeUp wakes the receiver of a channel with room for one element. It does not block:
// if the channel is full, the receiver is about to wake up.
func WakeUp(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

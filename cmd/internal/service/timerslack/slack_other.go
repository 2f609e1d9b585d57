//go:build !linux

package timerslack

import "time"

// Set does nothing: only Linux has a timer slack.
func Set(time.Duration) {}

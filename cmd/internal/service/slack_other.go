//go:build !linux

package service

import "time"

// SetTimerSlack does nothing: only Linux has a timer slack.
func SetTimerSlack(time.Duration) {}

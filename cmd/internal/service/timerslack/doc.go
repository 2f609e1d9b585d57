// Package timerslack lets the kernel merge the timer wake-ups of this process.
package timerslack

// Package timelimit bounds the wait for calls that cannot be cancelled, such as reads from a disk that hangs.
package timelimit

import "time"

// Call returns the result of f, or late if that takes longer than limit. f is then abandoned.
func Call[T any](limit time.Duration, late T, f func() T) T {
	result := make(chan T, 1)
	go func() { result <- f() }()
	select {
	case value := <-result:
		return value
	case <-time.After(limit):
		return late
	}
}

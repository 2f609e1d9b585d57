package timing

import "time"

// CallWithin returns the result of f, or late if that takes longer than limit. f is then abandoned.
func CallWithin[T any](limit time.Duration, late T, f func() T) T {
	result := make(chan T, 1)
	go func() { result <- f() }()
	select {
	case value := <-result:
		return value
	case <-time.After(limit):
		return late
	}
}

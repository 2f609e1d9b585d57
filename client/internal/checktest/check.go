// Package checktest has the assertions that the tests of the client's parts share.
package checktest

import (
	"errors"
	"testing"
)

// Err fails the test unless err is or wraps want.
func Err(tb testing.TB, err, want error) {
	tb.Helper()
	if !errors.Is(err, want) {
		tb.Fatalf("error is %v, want %v", err, want)
	}
}

// Equal fails the test unless got is want.
func Equal[T comparable](tb testing.TB, what string, got, want T) {
	tb.Helper()
	if got != want {
		tb.Fatalf("%s: %v, want %v", what, got, want)
	}
}

package ci

import (
	"strings"
	"testing"
)

// Tests hand each checker a fault on purpose. A rule that no longer catches its fault would otherwise pass unnoticed.

// expect asserts that some fault contains want, or that there is none if want
// is empty.
func expect(t *testing.T, faults []string, want string) {
	t.Helper()
	switch {
	case want == "" && len(faults) > 0:
		t.Errorf("found a fault where there is none: %q", faults)
	case want != "" && !strings.Contains(strings.Join(faults, "\n"), want):
		t.Errorf("faults %q, want one with %q", faults, want)
	}
}

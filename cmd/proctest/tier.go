package proctest

import (
	"fmt"
	"os"
	"os/exec"
	"testing"
)

// RequireTools is the environment variable that turns a skip for a missing tool or privilege into a failure.
// CI sets it to 1.
const RequireTools = "GULM_REQUIRE_TOOLS"

// Long skips a test unless it runs in the end-to-end tier (go test -tags e2e).
func Long(t testing.TB) {
	t.Helper()
	if !EndToEnd {
		t.Skip("end-to-end tier: go test -tags e2e")
	}
}

// Size returns full in the end-to-end tier and quick otherwise.
func Size[T any](quick, full T) T {
	if EndToEnd {
		return full
	}
	return quick
}

// Need returns the path of a program. If it is not installed, the test ends as with Missing.
func Need(t testing.TB, program string) string {
	t.Helper()
	path, err := exec.LookPath(program)
	if err != nil {
		Missing(t, "%s: %v", program, err)
	}
	return path
}

// Missing ends a test that lacks a tool or a privilege: it is skipped, or fails if RequireTools is set.
func Missing(t testing.TB, format string, args ...any) {
	t.Helper()
	what := fmt.Sprintf(format, args...)
	if os.Getenv(RequireTools) == "1" {
		t.Fatalf("missing, and %s=1: %s", RequireTools, what)
	} else {
		t.Skipf("missing: %s", what)
	}
}

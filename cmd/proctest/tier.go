package proctest

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"testing"
)

// RequireTools is the environment variable that turns a skip for a missing tool or privilege into a failure.
// CI sets it to 1.
const RequireTools = "GULM_REQUIRE_TOOLS"

// Full reports whether long tests and full sizes run: in the end-to-end tier (go test -tags e2e), unless -short is given.
// So -short, which is for the race detector, never runs more than the default tier. The default value of a test's flag is
// chosen before -short is known, and depends on the tier alone.
func Full() bool { return EndToEnd && (!flag.Parsed() || !testing.Short()) }

// Long skips a test unless Full.
func Long(t testing.TB) {
	t.Helper()
	if !Full() {
		t.Skip("end-to-end tier: go test -tags e2e, without -short")
	}
}

// Size returns full if Full, and quick otherwise.
func Size[T any](quick, full T) T {
	if Full() {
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

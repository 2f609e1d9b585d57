package proctest

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"runtime/debug"
	"slices"
	"testing"
)

// RequireTools is the environment variable that turns a skip for a missing tool or privilege into a failure.
// CI sets it to 1.
const RequireTools = "GULM_REQUIRE_TOOLS"

// Full reports whether long tests and full sizes run: with go test -tags e2e, unless -short is given as in the gate.
func Full() bool { return EndToEnd && !short() }

// short is testing.Short, also before the flags are parsed, when a test chooses the default value of its own flag.
func short() bool {
	if flag.Parsed() {
		return testing.Short()
	}
	return slices.Contains(os.Args, "-test.short=true") || slices.Contains(os.Args, "-test.short")
}

// Race reports whether the race detector is on, with which a minute of a simulated cluster takes a second.
func Race() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}

// Long skips a test unless Full.
func Long(t testing.TB) {
	t.Helper()
	if !Full() {
		t.Skip("a long test: go test -tags e2e, without -short")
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

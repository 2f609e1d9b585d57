package proctest

import (
	"flag"
	"strconv"
	"testing"
)

// outcome records how a test would have ended.
type outcome struct {
	testing.TB
	ended string
}

func (o *outcome) Fatalf(string, ...any) { o.ended = "failed" }
func (o *outcome) Skip(...any)           { o.ended = "skipped" }
func (o *outcome) Skipf(string, ...any)  { o.ended = "skipped" }

func TestNeed(t *testing.T) {
	for _, c := range []struct{ program, required, want string }{
		{"sh", "", ""},
		{"sh", "1", ""},
		{"no-such-program", "", "skipped"},
		{"no-such-program", "1", "failed"},
	} {
		t.Setenv(RequireTools, c.required)
		got := &outcome{TB: t}
		Need(got, c.program)
		if got.ended != c.want {
			t.Errorf("%s with %s=%q: the test has %q, want %q", c.program, RequireTools, c.required, got.ended, c.want)
		}
	}
}

func TestShort_RunsTheDefaultTier(t *testing.T) {
	set := func(short bool) {
		if err := flag.Set("test.short", strconv.FormatBool(short)); err != nil {
			t.Fatal(err)
		}
	}
	defer set(testing.Short())
	for short, full := range map[bool]bool{false: EndToEnd, true: false} {
		set(short)
		got := &outcome{TB: t}
		Long(got)
		if (got.ended == "") != full || Size(false, true) != full {
			t.Errorf("with -short=%v a long test has %q, and full sizes are %v", short, got.ended, Size(false, true))
		}
	}
}

// The default value of a test's flag is chosen this early.
var fullBeforeFlags = Full()

func TestFull_BeforeTheFlagsAreParsed(t *testing.T) {
	if fullBeforeFlags != Full() {
		t.Errorf("full sizes were %v at first, and are %v now", fullBeforeFlags, Full())
	}
}

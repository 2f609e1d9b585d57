package proctest

import "testing"

// outcome records how a test would have ended.
type outcome struct {
	testing.TB
	ended string
}

func (o *outcome) Fatalf(string, ...any) { o.ended = "failed" }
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

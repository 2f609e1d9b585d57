package goldentest

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// recorder keeps the errors of a test instead of failing it.
type recorder struct {
	testing.TB
	printed string
}

func (r *recorder) Errorf(format string, args ...any) { r.printed += fmt.Sprintf(format, args...) }

func check(t *testing.T, updating bool, path, text string) string {
	t.Helper()
	defer func(before bool) { *update = before }(*update)
	*update = updating
	r := &recorder{TB: t}
	Check(r, path, text)
	return r.printed
}

func TestCheck(t *testing.T) {
	command := regexp.MustCompile(`it: go test (-tags \S+ )?lock_gulmd/proto/goldentest (-short )?-run '\^TestCheck\$' -update$`)
	path := filepath.Join(t.TempDir(), "new", "expected.txt")
	var text string
	for i := range 1000 {
		text += fmt.Sprintln("line", i)
	}

	if got := check(t, false, path, ""); !command.MatchString(got) {
		t.Errorf("a missing file: %q", got)
	}
	if got := check(t, true, path, text) + check(t, false, path, text); got != "" {
		t.Errorf("a renewed file: %q", got)
	}
	for changed, want := range map[string]string{
		strings.Replace(text, "line 500\n", "other\n", 1): "-line 500\n+other\n",
		strings.TrimSuffix(text, "\n"):                    "No newline at end of file",
		strings.ToUpper(text):                             "and 1981 more lines",
	} {
		got := check(t, false, path, changed)
		if !strings.Contains(got, want) || !command.MatchString(got) || strings.Count(got, "\n") > maxLines+2 {
			t.Errorf("want a short difference with %q, got:\n%s", want, got)
		}
	}
}

//go:build e2e

package bench

import (
	"io"
	"regexp"
	"strings"
	"testing"

	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/cmd/proctest"
)

func TestSuite_measuresTheInstalledPath(t *testing.T) {
	proctest.Long(t)
	proctest.SharePriority(t)
	s := suite{extent: shortExtent, place: place{env: &tool.Env{Stderr: io.Discard}, local: true, dir: t.TempDir()}}
	if err := s.run(t.Context(), nil, s.runInstalled); err != nil {
		t.Fatal(err)
	}
	if want := len(contests) + len(features) + len(s.faults()); len(s.rows) != want {
		t.Errorf("%d rows, want %d", len(s.rows), want)
	}
	figure := regexp.MustCompile(`/s, p50 .* x .* the direct rate$|^median .*, longest of 1 `)
	for _, row := range s.rows {
		if !strings.HasSuffix(row.Work, installedPath) || !figure.MatchString(row.Measured) {
			t.Errorf("%s: %s", row.Work, row.Measured)
		}
	}
}

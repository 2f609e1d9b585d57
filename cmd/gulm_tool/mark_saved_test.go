package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/gulm_tool/internal/bundle"
	"lock_gulmd/cmd/gulm_tool/internal/cert"
)

// An operator's directory can be in a git repository that is checked out on Windows.
func TestMark_keepsItsClustersWhenSavedAgain(t *testing.T) {
	ids := []string{strings.Repeat("a", 32), strings.Repeat("1", 32)}
	clean := bundle.MarkText + strings.Join(ids, "\n") + "\n"
	for _, saved := range []string{clean, "\ufeff" + strings.ReplaceAll(clean, "\n", " \r\n"), strings.TrimSpace(clean)} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, ccs.MarkFile), []byte(saved), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := cert.Clusters(dir); !slices.Equal(got, ids) {
			t.Errorf("%q gives %q", saved, got)
		}
	}
}

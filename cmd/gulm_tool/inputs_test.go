package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lock_gulmd/cmd/internal/testbed/tooltest"
)

func TestNodeAdd_leadingZero(t *testing.T) {
	c := tooltest.Start(t, 3, nil)
	for name, tt := range map[string]struct {
		address, port string
		warns         bool
	}{"fs04": {"127.0.0.24", "port=010", true}, "fs05": {"127.0.0.25", "port=10", false}} {
		r := on(c, "node", "add", name, tt.address, "--fence", "people", tt.port, "--yes")
		if r.Code != 0 || strings.Contains(r.Stderr, "leading zero") != tt.warns {
			t.Errorf("%s: %+v", tt.port, r)
		}
	}
}

// TestInputs_tooLarge: a file without end, or a disk image, is rejected by its name.
func TestInputs_tooLarge(t *testing.T) {
	dir := t.TempDir()
	image := filepath.Join(dir, "image")
	if err := os.WriteFile(image, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(image, 3<<30); err != nil {
		t.Fatal(err)
	}
	for _, file := range []string{image, "/dev/zero"} {
		for _, args := range [][]string{{"convert", file, filepath.Join(dir, "new")}, {"cert", "show", file}} {
			r := run(args...)
			if said := strings.Join(strings.Fields(r.Stderr), " "); r.Code == 0 || !strings.Contains(said, file+": file is too large") {
				t.Errorf("%s: %+v", args, r)
			}
		}
	}
}

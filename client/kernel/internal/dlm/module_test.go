package dlm

import (
	"os"
	"path/filepath"
	"testing"
)

func TestNeedModule(t *testing.T) {
	for _, c := range []struct {
		name, modprobe string
		loaded, usable bool
	}{
		{"loaded", "/bin/rm", true, true},
		{"blacklisted", "/bin/touch", false, true},
		{"disabled by an install command", "/bin/true", false, false},
		{"missing", "/bin/false", false, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			t.Setenv("PATH", dir)
			module := filepath.Join(dir, "sctp")
			err := os.WriteFile(filepath.Join(dir, "modprobe"), []byte("#!/bin/sh\nexec "+c.modprobe+" \"$@\"\n"), 0o700)
			if err == nil && c.loaded {
				err = os.WriteFile(module, nil, 0o600)
			}
			if err != nil {
				t.Fatal(err)
			}
			err = needModule(module, func() error {
				_, err := os.Stat(module)
				return err
			})
			if (err == nil) != c.usable {
				t.Errorf("got %v, want usable: %v", err, c.usable)
			}
		})
	}
}

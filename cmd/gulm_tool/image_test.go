package main

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// emptyImage makes a root directory for "join --root", and puts daemons that accept any files first in PATH.
func emptyImage(t *testing.T, root string) {
	t.Helper()
	bin := t.TempDir()
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	if err := os.MkdirAll(filepath.Join(root, "etc"), 0o755); err != nil {
		t.Fatal(err)
	}
	for path, text := range map[string]string{
		filepath.Join(root, "etc/passwd"): fmt.Sprintf("gulm:x:%d:%d:::\n", os.Getuid(), os.Getgid()),
		filepath.Join(bin, "lock_gulmd"):  "#!/bin/sh\n",
		filepath.Join(bin, "gulm_noded"):  "#!/bin/sh\n",
	} {
		if err := os.WriteFile(path, []byte(text), 0o755); err != nil {
			t.Fatal(err)
		}
	}
}

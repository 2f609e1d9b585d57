package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"lock_gulmd/cmd/internal/testbed/tooltest"
	"lock_gulmd/proto/gulmerr"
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

// TestGolden_setup: what an operator reads from init to a renewal.
func TestGolden_setup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // for the dates
		dir, root := shortFolder(t), "image"
		emptyImage(t, root)
		step := func(name string, code int, line string) {
			t.Helper()
			golden(t, &tooltest.Cluster{}, "setup/"+name+".txt", code, run(strings.Fields(line)...))
		}
		join := "join " + dir + "/lk1.bundle --no-services --root " + root
		step("init", 0, "init solo --device me agent=fence_manual lk1 192.0.2.1 --fence me --dir "+dir)
		step("bundle", 0, "cert bundle --dir "+dir)
		step("join_unknown", gulmerr.ExitUsage, join)
		step("join", 0, join+" --name lk1")
		step("join_again", 0, join)
		step("renew", 0, "cert renew --all --dir "+dir)
	})
}

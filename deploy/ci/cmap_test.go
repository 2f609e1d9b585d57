//go:build e2e

package ci

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"lock_gulmd/cmd/proctest"
)

// Programs other than mdadm and two tools of OCFS2 that load the library of deploy/package/cmap reach the next libcmap in their search path.
func TestCmap_ShadowsNothing(t *testing.T) {
	cc, dir := proctest.Need(t, "cc"), t.TempDir()
	run := func(program string, args ...string) string {
		t.Helper()
		cmd := exec.Command(program, args...)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "LD_LIBRARY_PATH="+dir+"/ours:"+dir+"/theirs")
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %v: %s", cmd, err, out)
		}
		return string(out)
	}
	const head = "#include <stdint.h>\n#include <stdio.h>\nint cmap_initialize(uint64_t *h);\nint cmap_fd_get(uint64_t h, int *fd);\n"
	for name, text := range map[string]string{
		"theirs.c": "int cmap_initialize(uint64_t *h) { *h = 7; return 1; }\nint cmap_fd_get(uint64_t h, int *fd) { *fd = h + 1; return 1; }\n",
		"tool.c":   `int main(void) { uint64_t h; int fd = 0, s = cmap_initialize(&h); cmap_fd_get(h, &fd); printf("%d %d %d", s, (int)h, fd); }`,
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(head+text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	source, err := filepath.Abs("../package/cmap/libcmap.c")
	if err != nil {
		t.Fatal(err)
	}
	run("mkdir", "ours", "theirs")
	run(cc, "-shared", "-fPIC", "-Wall", "-Werror", "-Wl,-soname,libcmap.so.4", "-o", "ours/libcmap.so.4", source, "-ldl")
	run(cc, "-shared", "-fPIC", "-Wl,-soname,libcmap.so.4", "-o", "theirs/libcmap.so.4", "theirs.c")
	for program, want := range map[string]string{"cmapctl": "1 7 8", "mdadm": "1 1 0", "fsck.ocfs2": "1 1 0", "tunefs.ocfs2": "1 1 0"} {
		run(cc, "-o", program, "tool.c", "theirs/libcmap.so.4")
		if got := run(filepath.Join(dir, program)); got != want {
			t.Errorf("%s: status, handle and descriptor are %q, want %q", program, got, want)
		}
	}
}

//go:build linux

package jobtree

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/host"
)

// statAfterName is the rest of a stat file, of a process that has the parent 1, and has started at tick 777.
const statAfterName = ") S 1 42 40 0 -1 4194560 1 0 0 0 0 0 0 0 20 0 1 0 777 8192 2 1 4096 8192 140000 0 0\n"

// FuzzProc takes its input as each text from /proc.
func FuzzProc(f *testing.F) {
	f.Add("42 (a) b" + statAfterName)
	f.Add("30 1 0:26 /a\\040b /sys/fs/cgroup rw shared:4 - cgroup2 cgroup2 rw\n31 1 8:1 / /\n")
	f.Add("white\u00a0space\rthat is not escaped")
	f.Add("1:cpu:/\n0::/system.slice/a.service\n")
	f.Add("Name:\tUid: 0\nUid:\t1 2 3 4\nflags:\t0100002\n")
	status := filepath.Join(proctest.MemoryDir(f), "status")
	f.Fuzz(func(t *testing.T, text string) {
		proctest.Bound(t, len(text))
		checkStatusFile(t, status, text)
		checkStatFile(t, text)
		checkMountTable(t, text)
	})
}

// checkStatFile requires that no name, which any user can choose, changes another field.
func checkStatFile(t *testing.T, text string) {
	if s, ok := parseStat(42, text); ok && !strings.Contains(text, "("+s.Name+")") {
		t.Errorf("the name is %q", s.Name)
	}
	want := stat{Named: Named{Process{42, 777}, text}, parent: 1}
	if s, ok := parseStat(42, "42 ("+text+statAfterName); !ok || s != want {
		t.Errorf("as a name it gives %+v, %v", s, ok)
	}
}

func checkMountTable(t *testing.T, text string) {
	const cgroups = "/sys/fs/cgroup"
	const line = "30 1 0:26 / " + cgroups + " rw - cgroup2 cgroup2 rw\n"
	for _, c := range locate(text, line) {
		if below, err := filepath.Rel(cgroups, string(c)); err != nil || !filepath.IsLocal(below) {
			t.Errorf("the cgroup %q is outside its file system", c)
		}
	}
	if !slices.Contains(locate("0::/a\n", text+"\n"+line), cgroups+"/a") {
		t.Error("other lines hide a mount")
	}

	// These are all that the kernel escapes in a mount point.
	path := strings.NewReplacer(" ", `\040`, "\t", `\011`, "\n", `\012`, `\`, `\134`).Replace("/" + text)
	want := host.Mount{Device: "8:1", Root: "/" + text, Point: "/" + text, Type: "gfs2", Source: "/" + text}
	if got := host.Mounts("31 1 8:1 " + path + " " + path + " rw shared:1 - gfs2 " + path + " rw\n"); len(got) != 1 || got[0] != want {
		t.Errorf("as a path it gives %q", got)
	}
}

// checkStatusFile requires that the lines of other keys change nothing.
func checkStatusFile(t *testing.T, path, others string) {
	text := others + "\nUid:\t7\t8\n"
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	words, err := field(path, "Uid")
	if err != nil {
		t.Fatal(err)
	}
	ids, value := numbers(words), host.ProcValue(text, "Uid")
	if !strings.Contains("\n"+others, "\nUid:") && (!slices.Equal(ids, []int{7, 8}) || value != "7\t8") {
		t.Errorf("the IDs are %v and %q", ids, value)
	}
}

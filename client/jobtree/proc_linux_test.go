package jobtree

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
)

// startHolder starts a child that has a new file open.
func startHolder(t *testing.T) (child Process, path string) {
	t.Helper()
	f, err := os.CreateTemp(t.TempDir(), "held")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	cmd := exec.Command("sleep", "600")
	cmd.ExtraFiles = []*os.File{f}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	s, _ := readStat(cmd.Process.Pid)
	return s.Process, f.Name()
}

func TestProcess_ReusedPIDIsAnother(t *testing.T) {
	child, _ := startHolder(t)
	if former := (Process{child.PID, child.Started - 1}); former.Alive() || !child.Alive() {
		t.Errorf("alive: the former process %v, the present one %v", former.Alive(), child.Alive())
	}
}

func TestFindChild_OnlyOfThatParent(t *testing.T) {
	child, _ := startHolder(t)
	self, err := Self()
	if err != nil {
		t.Fatal(err)
	}
	for parent, want := range map[Process]bool{self: true, child: false, {self.PID, self.Started - 1}: false} {
		if _, err := findChild(parent, child.PID); (err == nil) != want {
			t.Errorf("child of %v: %v, want %v", parent, err, want)
		}
	}
}

func TestHolders_AreYoungerOrOfTheUser(t *testing.T) {
	child, path := startHolder(t)
	for _, x := range []struct {
		uid   int
		since uint64
		want  bool
	}{
		{os.Getuid(), child.Started + 1, true},
		{os.Getuid() + 1, child.Started, true},
		{os.Getuid() + 1, child.Started + 1, false},
	} {
		found := Holders(filepath.Base(path), x.uid, x.since)
		if slices.ContainsFunc(found, func(n Named) bool { return n.Process == child }) != x.want {
			t.Errorf("%+v: found %v", x, found)
		}
	}
}

func TestEnvironment_IsUnknownAcrossAnExec(t *testing.T) {
	steady, _ := readStat(os.Getpid())
	loading, replaced := steady, steady
	loading.loading, replaced.stack = true, "1"
	for _, s := range []stat{steady, loading, replaced} {
		if ids, known := s.marks(); slices.Contains(ids, "no such job") || known != (s == steady || !showsAddresses()) {
			t.Errorf("%+v: marks %q, known %v", s, ids, known)
		}
	}
}

func TestCgroup_UnreadableIsPopulated(t *testing.T) {
	c := cgroup(t.TempDir())
	if c.populated() {
		t.Error("a removed cgroup is populated")
	}
	if err := os.Mkdir(c.file("cgroup.events"), 0o700); err != nil || !c.populated() {
		t.Errorf("an unreadable cgroup is empty: %v", err)
	}
}

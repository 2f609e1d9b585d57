package host

import (
	"os"
	"path/filepath"
	"testing"

	"lock_gulmd/cmd/proctest"
)

func TestBootID_StaysTheSame(t *testing.T) {
	a, err := BootID()
	if err != nil {
		proctest.Missing(t, "the boot ID: %v", err)
	}
	if b, _ := BootID(); a != b || len(a) != 36 {
		t.Errorf("boot ids %q and %q", a, b)
	}
}

// TestInContainer_EachSignIsEnough also checks that a plain machine has none.
func TestInContainer_EachSignIsEnough(t *testing.T) {
	t.Setenv("container", "podman")
	if !inContainer(t.TempDir()) {
		t.Error("the variable container is ignored")
	}
	t.Setenv("container", "")
	for _, c := range []struct {
		file, text string
		want       bool
	}{
		{"proc/1/cgroup", "0::/init.scope\n", false},
		{"etc/hostname", "n1\n", false},
		{".dockerenv", "", true},
		{"run/.containerenv", "engine=\"podman\"\n", true},
		{"run/systemd/container", "systemd-nspawn\n", true},
		{"proc/1/cgroup", "12:cpu:/docker/4ac1\n", true},
		{"proc/1/cgroup", "0::/kubepods.slice/kubepods-pod1.slice\n", true},
	} {
		root := t.TempDir()
		name := filepath.Join(root, c.file)
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(c.text), 0o644); err != nil {
			t.Fatal(err)
		}
		if got := inContainer(root); got != c.want {
			t.Errorf("%s with %q: %v, want %v", c.file, c.text, got, c.want)
		}
	}
}

package ci

import (
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"lock_gulmd/cmd/proctest"
)

// TestModulePath: a copy of the module takes another path, and then no package of it has the old one.
func TestModulePath(t *testing.T) {
	proctest.Long(t) // it compiles the code generators in a copy of the module
	m := theModule(t)
	dir := t.TempDir()
	err := m.walk(func(name, file string) error {
		if !slices.Contains([]string{".go", ".mod", ".sum", ".proto", ".sh", ".py", ".html", ".js", ".css", ".xml", ".md", ".txt"}, path.Ext(name)) && path.Base(name) != "VERSION" {
			return nil
		}
		data, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		to := filepath.Join(dir, filepath.FromSlash(name))
		if err := os.MkdirAll(filepath.Dir(to), 0o750); err != nil {
			return err
		}
		return os.WriteFile(to, data, 0o700)
	})
	if err != nil {
		t.Fatal(err)
	}
	const address = "example.com/team/lock_gulmd"
	for _, bad := range []string{"https://" + address, "git@example.com:team/gulm", "gulm", "example.com/a#b"} {
		out, err := exec.Command(filepath.Join(dir, "deploy/tools/module-path.sh"), bad).CombinedOutput()
		if err == nil || !strings.Contains(string(out), "is not a module path") {
			t.Errorf("%s: %v: %s", bad, err, out)
		}
	}
	if out, err := exec.Command(filepath.Join(dir, "deploy/tools/module-path.sh"), address).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	list := exec.Command("go", "list", "-deps", "-test", "./...")
	list.Dir = dir
	out, err := list.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	packages := strings.Fields(string(out))
	if !slices.Contains(packages, address+"/client") {
		t.Errorf("there is no %s/client", address)
	}
	for _, name := range packages {
		if strings.HasPrefix(name, modulePath+"/") {
			t.Errorf("%s has the old path", name)
		}
	}
}

//go:build e2e

package e2e

import (
	"flag"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"lock_gulmd/cmd/internal/noded/storageprobe"
	"lock_gulmd/cmd/internal/version"
	"lock_gulmd/cmd/proctest"
)

// root is the module's directory, relative to this package.
const root = "../../../.."

// binDir has the binaries of this source tree while the tests run.
var binDir string

// TestMain builds the binaries once for all tests. Under another name the test binary is one of applications.
func TestMain(m *testing.M) {
	if len(os.Args) == 2 && os.Args[1] == storageprobe.Hook {
		storageprobe.Serve()
		return
	}
	if name := filepath.Base(os.Args[0]); applications[name] != nil {
		fmt.Fprintln(os.Stderr, runApplication(name, os.Args[1:]))
		os.Exit(1)
	}
	code, err := buildAndRun(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

func buildAndRun(m *testing.M) (code int, err error) {
	// Tests that run in parallel mostly wait.
	if err := flag.Set("test.parallel", "4"); err != nil {
		return 0, err
	}
	flag.Parse()
	if !proctest.Full() && flag.Lookup("test.bench").Value.String() == "" {
		return m.Run(), nil // all tests are long, so none needs the binaries
	}
	if binDir, err = os.MkdirTemp("", "lock_gulmd-e2e-"); err != nil {
		return 0, err
	}
	defer func() { _ = os.RemoveAll(binDir) }()
	if err := goBuild(root, binDir, "./cmd/lock_gulmd", "./cmd/gulm_noded", "./cmd/gulm_tool", "./cmd/fence_process"); err != nil {
		return 0, err
	}
	return m.Run(), nil
}

// goBuild builds commands of the module in source into the directory out. It sets no flag that changes
// the compiler's output, so it shares the build cache with go test.
func goBuild(source, out string, args ...string) error {
	cmd := exec.Command("go", append([]string{"build", "-C", source, "-buildvcs=false", "-o", out + "/"}, args...)...)
	if text, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%v: %w\n%s", cmd.Args, err, text)
	}
	return nil
}

// binary returns the path of lock_gulmd, gulm_noded, gulm_tool or fence_process.
func binary(t testing.TB, name string) string {
	t.Helper()
	if err := listSources(); err != nil {
		t.Fatal(err)
	}
	return filepath.Join(binDir, name)
}

// listSources reads all directories of the module. go test reuses a result until something changes that a
// test has read, and it does not see what the compiler reads for TestMain.
var listSources = sync.OnceValue(func() error {
	return filepath.WalkDir(root, func(_ string, entry fs.DirEntry, err error) error {
		if err == nil && entry.IsDir() && entry.Name() == ".git" {
			return fs.SkipDir
		}
		return err
	})
})

func TestBinaries_ReportTheirVersion(t *testing.T) {
	proctest.Long(t)
	for _, name := range []string{"lock_gulmd", "gulm_noded", "gulm_tool"} {
		out, err := exec.Command(binary(t, name), "--version").CombinedOutput()
		if err != nil || !strings.Contains(string(out), version.String()) {
			t.Errorf("%s --version: %v: %s", name, err, out)
		}
	}
}

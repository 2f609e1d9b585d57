//go:build e2e

package noded

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"lock_gulmd/cmd/internal/service"
	"lock_gulmd/cmd/proctest"
)

// onSmallRun moves the calling goroutine into a mount namespace of its own. The default run directory is on a small tmpfs there.
func onSmallRun(t *testing.T) (run string, p service.Place) {
	t.Helper()
	run, config := t.TempDir(), t.TempDir()
	runtime.LockOSThread() // never unlocked, so the thread exits with the test
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		proctest.Missing(t, "permission to create a mount namespace: %v", err)
	}
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		t.Fatal(err)
	}
	if err := unix.Mount("run", run, "tmpfs", 0, "size=64k,nr_inodes=32,mode=755"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Unmount(run, unix.MNT_DETACH) })
	return run, service.Place{Config: config, DefaultRunDir: filepath.Join(run, "gulm")}
}

func hasNoLimits(t *testing.T, dir string) bool {
	t.Helper()
	var stat unix.Statfs_t
	if err := unix.Statfs(dir, &stat); err != nil {
		t.Fatal(err)
	}
	return stat.Blocks == 0 && stat.Files == 0
}

func TestMountRunDirs_SpaceOutlastsAFullRun(t *testing.T) {
	proctest.Long(t)
	for _, name := range []string{"gulm", "other/place"} {
		t.Run(name, func(t *testing.T) {
			run, p := onSmallRun(t)
			runDir, large := filepath.Join(run, name), make([]byte, 1<<20)
			if runDir != p.DefaultRunDir {
				putFile(t, filepath.Join(p.Config, SettingsFile), []byte(`run_dir = "`+runDir+`"`))
			}
			mountRunDirs(p, t.Output())

			err := os.WriteFile(filepath.Join(run, "bytes"), large, 0o600)
			if !errors.Is(err, unix.ENOSPC) {
				t.Fatalf("/run is not full: %v", err)
			}
			for err = nil; err == nil; {
				_, err = os.MkdirTemp(run, "")
			}
			for dir, mode := range map[string]fs.FileMode{p.DefaultRunDir: 0o755, runDir: 0o755, recordDirOf(runDir): 0o700} {
				putFile(t, filepath.Join(dir, "file"), large)
				if info, err := os.Stat(dir); err != nil || info.Mode() != fs.ModeDir|mode || !hasNoLimits(t, dir) {
					t.Errorf("%s: want mode %v and no limit that a user could reach, got %v (%v)", dir, mode, info, err)
				}
			}

			mountRunDirs(p, t.Output())
			if _, err := os.Stat(filepath.Join(runDir, "file")); err != nil {
				t.Errorf("after a second call: %v", err)
			}
		})
	}
}

// A container may have mounted the directory, although it is empty.
func TestMountRunDirs_LeavesAnExistingDirectory(t *testing.T) {
	proctest.Long(t)
	_, p := onSmallRun(t)
	if err := os.Mkdir(p.DefaultRunDir, 0o750); err != nil {
		t.Fatal(err)
	}
	mountRunDirs(p, t.Output())
	if hasNoLimits(t, p.DefaultRunDir) {
		t.Error("the directory is hidden by a mount")
	}
}

func TestMountRunDirs_WhereMountingIsForbidden(t *testing.T) {
	proctest.Long(t)
	_, p := onSmallRun(t)
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var before [2]unix.CapUserData
	if err := unix.Capget(&header, &before[0]); err != nil {
		t.Fatal(err)
	}
	reduced := before
	reduced[0].Effective &^= 1 << unix.CAP_SYS_ADMIN
	if err := unix.Capset(&header, &reduced[0]); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Capset(&header, &before[0]) })

	var printed strings.Builder
	mountRunDirs(p, &printed)
	if want := p.DefaultRunDir + " shares its space with other services"; !strings.Contains(printed.String(), want) {
		t.Errorf("got %q, want %q", &printed, want)
	}
	unlock, err := lockFolder(p.DefaultRunDir)
	if err != nil {
		t.Fatal(err)
	}
	unlock()
}

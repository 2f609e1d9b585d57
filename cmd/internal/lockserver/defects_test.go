package lockserver

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/host"
	"lock_gulmd/server"
)

func TestCheck_FailsForAnExposedPassword(t *testing.T) {
	for devices, want := range map[string]int{
		`switch { agent = "fence_site" proves = "power" }`: ExitOK, `switch { agent = "fence_site" proves = "power" password = "secret" }`: ExitConfig,
	} {
		f := newSerialFarm(t, localcluster.Config{Devices: devices})
		check := func(mode os.FileMode, want int, args ...string) {
			f.Must(os.Chmod(filepath.Join(f.ConfigDir(), "fence.ccs"), mode))
			var out strings.Builder
			got := Main(f.Machine("lk1").ServerCommand(append(args, "--check")...).Args[1:], io.Discard, &out)
			if named := strings.Contains(out.String(), "chmod 600 "+filepath.Join(f.ConfigDir(), "fence.ccs")); got != want || named != (mode != 0o600) {
				t.Errorf("%s with mode %v, %q: exit status %d, want %d: %s", devices, mode, args, got, want, &out)
			}
		}
		check(0o600, ExitOK)
		check(0o640, want)
		check(0o640, ExitOK, "--lenient")
	}
}

func TestCheck_RejectsOnlyNewDefects(t *testing.T) {
	f := newSerialFarm(t, localcluster.Config{TLS: true, Devices: `switch { agent = "fence_site" proves = "power" }`})
	check := func(want int, says string, args ...string) {
		t.Helper()
		var out strings.Builder
		got := Main(f.Machine("lk1").ServerCommand(append(args, "--check")...).Args[1:], io.Discard, &out)
		if got != want || !strings.Contains(out.String(), says) {
			t.Errorf("%q: exit status %d, want %d and %q: %s", args, got, want, says, &out)
		}
	}
	edit := func(old, changed string) {
		t.Helper()
		text, err := os.ReadFile(filepath.Join(f.ConfigDir(), "fence.ccs"))
		f.Must(err)
		f.WriteFile("fence.ccs", strings.Replace(string(text), old, changed, 1))
	}
	check(ExitOK, "")
	edit("agent =", `action = "off" agent =`)
	check(ExitConfig, "does not reboot")
	check(ExitOK, "does not reboot", "--lenient")

	// Only a cluster that has had such files may be bootstrapped with them.
	f.WriteFile(ccs.MarkFile, "")
	for _, name := range f.Servers {
		f.StartServer(name)
	}
	admin := f.Admin("lk1")
	proctest.Eventually(f.T, func() string {
		if _, err := admin.FoundCluster(t.Context(), &gulmv1.FoundClusterRequest{Former: "farm", Operator: "test"}); err != nil {
			return err.Error()
		}
		return ""
	})
	f.Master()
	proctest.Eventually(f.T, func() string {
		if stored, _ := server.ReadAccepted(f.ConfigDir(), f.Machine("lk1").DataDir); stored == nil {
			return "lk1 has stored no configuration"
		}
		return ""
	})
	check(ExitOK, "does not reboot")
	edit("agent =", "port = 1 agent =")
	check(ExitConfig, "same outlet")
	check(ExitConfig, "join with a current bundle")
}

func TestCheck_NamesAGuestWithoutProof(t *testing.T) {
	for declaration, isNamed := range map[string]bool{"": !host.IsPhysical(), `never_paused = "yes"`: false} {
		f := newSerialFarm(t, localcluster.Config{Devices: `switch { agent = "fence_watchdog" ` + declaration + ` }`})
		var out strings.Builder
		status := Main(f.Machine("lk1").ServerCommand("--check").Args[1:], io.Discard, &out)
		if status != ExitOK || strings.Contains(out.String(), "node lk1 cannot be fenced") != isNamed || strings.Contains(out.String(), "no parameter") {
			t.Errorf("%q: exit status %d: %s", declaration, status, &out)
		}
	}
}

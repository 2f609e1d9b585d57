package ci

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// serviceSettings returns the values of each key in the section [Service] of a file.
func serviceSettings(t *testing.T, path string) map[string][]string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	settings := map[string][]string{}
	_, service, _ := strings.Cut(string(text), "[Service]\n")
	service, _, _ = strings.Cut(service, "\n[")
	for line := range strings.Lines(service) {
		if key, value, ok := strings.Cut(strings.TrimSpace(line), "="); ok && !strings.HasPrefix(line, "#") {
			settings[key] = append(settings[key], value)
		}
	}
	return settings
}

// TestUnits_TouchNoClusterFileSystem: before each command systemd examines the paths that a unit's settings name or imply, such as
// /home for ProtectHome, /var/tmp for PrivateTmp, and all mounts below /usr and /etc for ProtectSystem. On a cluster file system that
// needs a lock from the daemon that is being started. So the units may have only settings whose paths were looked up in the source of
// systemd 252 (src/core/execute.c and namespace.c).
func TestUnits_TouchNoClusterFileSystem(t *testing.T) {
	harmless := strings.Fields(`
		Type RemainAfterExit NotifyAccess FileDescriptorStoreMax Restart RestartSec RestartPreventExitStatus SuccessExitStatus KillMode
		TimeoutStartSec TimeoutStopSec TimeoutAbortSec WatchdogSec User Group AmbientCapabilities NoNewPrivileges
		LimitCORE LimitNOFILE LimitMEMLOCK Nice TimerSlackNSec OOMScoreAdjust Slice CPUWeight MemoryMin ManagedOOMPreference
		RuntimeDirectory RuntimeDirectoryMode RuntimeDirectoryPreserve StateDirectory StateDirectoryMode SetCredential
		ProtectHostname RestrictNamespaces RestrictSUIDSGID LockPersonality RestrictAddressFamilies`)
	// These examine paths below /proc, /sys, /dev and /usr/lib/modules only.
	harmless = append(harmless, "ProtectKernelTunables", "ProtectKernelModules", "ProtectKernelLogs", "ProtectControlGroups")
	withPaths := strings.Fields("ExecStartPre ExecStart ExecReload ExecStop ExecStopPost Environment EnvironmentFile LoadCredential")
	local := strings.Fields("/bin /sbin /usr/bin /usr/sbin /usr/libexec /usr/lib/gulm /usr/local/lib/gulm /etc/default /var/lib/gulm /dev /sys")

	services, _ := filepath.Glob("../package/systemd/*.service")
	dropIns, _ := filepath.Glob("../package/systemd/*.conf")
	if len(services) == 0 || len(dropIns) == 0 {
		t.Fatal("no units")
	}
	for _, file := range append(services, dropIns...) {
		for key, values := range serviceSettings(t, file) {
			if !slices.Contains(harmless, key) && !slices.Contains(withPaths, key) {
				t.Errorf("%s: %s may make systemd access a cluster file system", file, key)
			}
			for _, word := range strings.FieldsFunc(strings.Join(values, " "), func(r rune) bool { return strings.ContainsRune(" =:", r) }) {
				word = strings.TrimLeft(word, "+-")
				isBelow := func(dir string) bool { return strings.HasPrefix(word+"/", dir+"/") }
				if strings.HasPrefix(word, "/") && !slices.ContainsFunc(local, isBelow) {
					t.Errorf("%s: %s names %s, which may be on a cluster file system", file, key, word)
				}
			}
		}
	}
}

// TestUnits_ProtectMemory: both daemons get what cmd/internal/service needs, and a cgroup whose protection counts.
func TestUnits_ProtectMemory(t *testing.T) {
	for _, name := range []string{"gulm_noded.service", "lock_gulmd.service"} {
		unit := serviceSettings(t, filepath.Join("../package/systemd", name))
		for key, want := range map[string]string{"LimitMEMLOCK": "infinity", "Slice": "-.slice", "ManagedOOMPreference": "omit"} {
			if !slices.Contains(unit[key], want) {
				t.Errorf("%s: %s=%s, want %s", name, key, unit[key], want)
			}
		}
		if unit["MemoryMin"] == nil {
			t.Errorf("%s has no MemoryMin", name)
		}
		if unit["User"] != nil && !slices.Contains(unit["AmbientCapabilities"], "CAP_SYS_RESOURCE") {
			t.Errorf("%s lacks CAP_SYS_RESOURCE", name)
		}
	}
}

package noded

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/service"
	"lock_gulmd/proto/timing"
)

// TestUnit: the systemd unit in deploy fits the program.
func TestUnit(t *testing.T) {
	text, err := os.ReadFile("../../../deploy/package/systemd/" + unit)
	if err != nil {
		t.Fatal(err)
	}
	settings := map[string]string{}
	for line := range strings.Lines(string(text)) {
		if key, value, ok := strings.Cut(strings.TrimSpace(line), "="); ok && !strings.HasPrefix(line, "#") {
			settings[key] = value
		}
	}
	runDir := filepath.Dir(client.DefaultSocket)
	for key, want := range map[string]string{
		"Type":                     "notify", // see notify
		"ExecStart":                "/usr/sbin/gulm_noded",
		"ExecStopPost":             "/usr/sbin/gulm_noded", // see afterStop
		"ExecStop":                 "-/usr/sbin/gulm_noded " + service.BridgeHook,
		"NotifyAccess":             "exec", // so that it can ask systemd
		"RuntimeDirectory":         strings.TrimPrefix(runDir, "/run/"),
		"RuntimeDirectoryPreserve": "yes", // the next process needs it
		"Restart":                  "always",
		"StartLimitIntervalSec":    "0", // without the daemon the machine is fenced
		"RestartPreventExitStatus": strconv.Itoa(ExitConfig),
		"FileDescriptorStoreMax":   "1", // for watchdog-mux
		"ProtectControlGroups":     "",  // it makes the cgroups of jobs
		"StateDirectory":           "",  // a start would wait for it
		"KillMode":                 "process",
		"TimeoutStopSec":           "infinity", // see wait
		"OOMScoreAdjust":           "-1000",
	} {
		if settings[key] != want {
			t.Errorf("%s=%s, want %s", key, settings[key], want)
		}
	}

	// The machine must not expire while a process that hangs is replaced.
	seconds, err := strconv.Atoi(settings["WatchdogSec"])
	if err != nil {
		t.Fatal(err)
	}
	watchdog := time.Duration(seconds) * time.Second
	abort, err := time.ParseDuration(settings["TimeoutAbortSec"])
	if err != nil {
		t.Fatal(err)
	}
	restart, err := time.ParseDuration(settings["RestartSec"])
	if err != nil {
		t.Fatal(err)
	}
	d, err := timing.ForNode(timing.DefaultExpiry/3, timing.DefaultExpiry)
	if err != nil {
		t.Fatal(err)
	}
	back := d.Beat + watchdog + abort + restart + timing.ForRetry(timing.DefaultExpiry).Locate
	if watchdog < 2*watchdogPeriod || back > d.Lost {
		t.Errorf("WatchdogSec=%v, fed every %v: the next process is logged in %v after the last heartbeat, locks are lost after %v", watchdog, watchdogPeriod, back, d.Lost)
	}
}

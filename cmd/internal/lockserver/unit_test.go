package lockserver

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"lock_gulmd/cmd/internal/service"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server"
)

// TestUnit shows that the systemd unit in deploy fits the program: how it
// starts, what it is told, where its data lies, and which exit status is final.
func TestUnit(t *testing.T) {
	text, err := os.ReadFile("../../../deploy/package/systemd/lock_gulmd.service")
	if err != nil {
		t.Fatal(err)
	}
	unit := map[string]string{}
	for line := range strings.Lines(string(text)) {
		if key, value, ok := strings.Cut(strings.TrimSpace(line), "="); ok && !strings.HasPrefix(line, "#") {
			unit[key] = value
		}
	}
	for key, want := range map[string]string{
		"Type":                     "notify", // see notify.go
		"ExecStartPre":             "+/usr/bin/install -d -o gulm -g gulm -m 700 " + defaultDataDir,
		"StateDirectory":           strings.TrimPrefix(defaultMembershipDir, "/var/lib/"),
		"RuntimeDirectory":         strings.TrimPrefix(defaultRunDir, "/run/"),
		"RuntimeDirectoryPreserve": "yes", // it must outlive the process
		"RestartPreventExitStatus": fmt.Sprint(ExitConfig, " ", ExitLeft),
		"SuccessExitStatus":        strconv.Itoa(ExitLeft),
		"ExecStopPost":             "-+/usr/sbin/lock_gulmd " + stopHook,
		"ExecStop":                 "-+/usr/sbin/lock_gulmd " + service.KeepBridgeHook,
		"ExecReload":               "/bin/kill -HUP $MAINPID",
		"TimerSlackNSec":           timerSlack.String(),
		"Nice":                     strconv.Itoa(serverNice), // the user of the unit may not change it
		"StartLimitIntervalSec":    "0",                      // never gives up
	} {
		if unit[key] != want {
			t.Errorf("%s=%s, want %s", key, unit[key], want)
		}
	}
	start := strings.Fields(unit["ExecStart"])
	if len(start) == 0 || !strings.HasSuffix(start[0], "/lock_gulmd") {
		t.Fatalf("ExecStart=%s", unit["ExecStart"])
	}
	if _, err := parse(start[1:]); err != nil {
		t.Errorf("ExecStart=%s: %v", unit["ExecStart"], err)
	}
	if delay, err := time.ParseDuration(unit["RestartSec"]); err != nil || delay > timing.DefaultExpiry/6 {
		t.Errorf("RestartSec=%s leaves too little of the expiry time: %v", unit["RestartSec"], err)
	}
	seconds, err := strconv.Atoi(unit["TimeoutStopSec"])
	if least := int((askLimit + server.LogoutWait + leaveLimit + closeLimit).Seconds()); err != nil || seconds <= least {
		t.Errorf("TimeoutStopSec=%s, want more than %d: %v", unit["TimeoutStopSec"], least, err)
	}
}

// TestUnit_agentsWork: fence agents run in the sandbox of the unit, which must not take away what some of them need.
func TestUnit_agentsWork(t *testing.T) {
	text, err := os.ReadFile("../../../deploy/package/systemd/lock_gulmd.service")
	if err != nil {
		t.Fatal(err)
	}
	for setting, needed := range map[string]string{
		"PrivateDevices": "fence_scsi, fence_mpath, fence_sbd", "DevicePolicy": "the same", "DeviceAllow": "the same",
		"ProtectClock": "the same: it allows listed devices only", "PrivateNetwork": "all", "IPAddressDeny": "all", "SocketBindDeny": "fence_kdump, fence_xvm",
		"MemoryDenyWriteExecute": "agents in Python that use ctypes", "SystemCallFilter": "unknown agents", "SystemCallArchitectures": "agents for 32 bits",
		"ProtectSystem=strict": "fence_apc_snmp, which writes to /var/lib/snmp", "CapabilityBoundingSet": "fence_scsi", "PrivateUsers": "fence_scsi",
	} {
		if strings.Contains(string(text), "\n"+setting) {
			t.Errorf("%s breaks %s", setting, needed)
		}
	}
	for _, family := range []string{"AF_UNIX", "AF_INET", "AF_INET6", "AF_NETLINK", "AF_VSOCK"} {
		if !strings.Contains(string(text), family) {
			t.Errorf("agents may not use %s", family)
		}
	}
}

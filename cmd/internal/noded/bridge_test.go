//go:build e2e

package noded

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"lock_gulmd/cmd/internal/service"
	"lock_gulmd/cmd/proctest"
)

// mounted is what the daemon notes of a kernel with a lockspace.
const mounted = `{"lockspaces": {"data": {}}}`

// TestBridge_ServesUntilTheNextDaemon: systemd starts nothing, as when it waits for an eviction.
func TestBridge_ServesUntilTheNextDaemon(t *testing.T) {
	f, s, noded, a := managed(t)
	dir := f.runDir("n1")
	t.Cleanup(func() { service.RelieveBridge(dir, reliefLimit) })
	s.job("restart")
	noded.Signal(syscall.SIGTERM)
	<-noded.Exited
	if service.BridgeExists(dir) {
		t.Fatal("a machine without lockspaces has a bridge")
	}

	noded = f.startUnit(s, "n1")
	f.Must(os.WriteFile(filepath.Join(dir, "kernel.json"), []byte(mounted), 0o600))
	owner := func() string { pid, _ := os.ReadFile(filepath.Join(dir, "pid")); return string(pid) }
	restart := func() {
		before := owner()
		noded.Signal(syscall.SIGTERM)
		f.eventually("the bridge to take over", func() bool { return owner() != before })
		f.awaitNode("n1")
		f.wantTaken(t, "n1")
	}
	restart()
	noded = f.startUnit(s, "n1")
	if service.BridgeExists(dir) {
		t.Error("the bridge outlives the start of the next daemon")
	}

	restart()
	s.write("show", "Id="+unit+"\nActiveState=inactive\nJob=\n")
	f.eventually("the bridge to end with its unit", func() bool { return !service.BridgeExists(dir) })
	f.startUnit(s, "n1")
	a.say(t, "logout")
	f.holder("b", "n1").reads(t, "held")
	f.noneFenced()
}

// TestStop_AsksAgain: systemd sends only one signal, and may be blocked when the daemon asks why.
func TestStop_AsksAgain(t *testing.T) {
	_, s, noded, _ := managed(t)
	noded.Signal(syscall.SIGTERM)
	s.awaits("STATUS=still needed")
	s.job("restart")
	noded.Exits(ExitOK)
}

// TestSystemd_bridge: the bridge of ExecStop= survives in the unit, and feeds watchdog-mux over the stored connection.
func TestSystemd_bridge(t *testing.T) {
	proctest.Long(t)
	needSystemd(t)
	f := newServers(t, 1, "n1")
	s := f.bootNode("")
	mux, hold := listenMux(t, f.Path("mux")), f.Path("hold")
	f.Must(os.WriteFile(filepath.Join(s.dir, "units", unit+".d", "wait.conf"),
		[]byte("[Service]\nWatchdogSec=0\nExecStartPre=/bin/sh -c 'while [ -e "+hold+" ]; do sleep 0.1; done'\n"), 0o600))
	s.does("daemon-reload")
	s.does("set-environment", "GULM_WATCHDOG="+f.Path("mux"))
	s.does("start", unit)
	f.Must(os.WriteFile("/proc/"+s.pid+"/root/run/gulm/kernel.json", []byte(mounted), 0o600))
	f.Must(os.WriteFile(hold, nil, 0o600))
	awaitFeed := func() {
		_, before := mux.history()
		f.eventually("a feed", func() bool { _, feeds := mux.history(); return feeds > before })
	}

	s.does("restart", "--no-block", unit)
	f.eventually("the bridge to take over", s.logged(s.daemonLog, "restart is delayed"))
	awaitFeed()
	f.Must(os.Remove(hold))
	s.does("start", unit)
	awaitFeed()
	if ends, _ := mux.history(); ends != "" {
		t.Errorf("connections: %q, want one that is open", ends)
	}
	f.noneFenced()
}

//go:build e2e

package ocf

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"lock_gulmd/cmd/proctest"
)

// Pacemaker bans a resource on all nodes after errConfigured.
func TestControld_FaultOfOneNodeIsNotOneOfAll(t *testing.T) {
	m := newMachine(t)
	m.write("fault", "node.pem: no such file\n")
	for _, action := range []string{"start", "validate-all"} {
		m.run(action, errArgs, "node.pem: no such file")
		m.run(action, errArgs, "node.pem: no such file", "OCF_RESKEY_args=--log-level debug")
		m.run(action, errConfigured, "unknown option -s", "OCF_RESKEY_args=-s 0")
	}
	m.run("stop", success, "")
	m.run("monitor", notRunning, "")
}

// The real daemon tells wrong options from wrong files as its stand-in does.
func TestControld_CodesWithTheRealDaemon(t *testing.T) {
	proctest.Long(t)
	m := newMachine(t)
	if err := os.Remove(m.dir + "/bin/gulm_noded"); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("go", "build", "-buildvcs=false", "-o", m.dir+"/bin/", "../../../cmd/gulm_noded").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	args := "OCF_RESKEY_args=--config " + m.dir + " --cluster farm --name n1 --servers 127.0.0.1"
	m.run("validate-all", success, "", args+" --development")
	m.run("validate-all", errArgs, "on this node", args) // it has no certificate
	m.run("validate-all", errConfigured, "not options of gulm_noded", args+" -s 0")
}

func TestControld_BothNamesOfTheFencingProperty(t *testing.T) {
	for _, property := range []string{"stonith-enabled", "fencing-enabled"} {
		m := newMachine(t)
		m.write(property, "off\n")
		m.run("start", errConfigured, property+" is off")
		m.write(property, "Y\n")
		m.run("start", success, "")
	}
}

func TestControld_LockspaceIsNeverStopped(t *testing.T) {
	for _, started := range []bool{false, true} {
		m := newMachine(t)
		if started {
			m.run("start", success, "")
		}
		m.write("dlm/data/id", "1")
		m.write("state", "failed\n")
		m.run("monitor", errGeneric, "the kernel has lockspaces: data")
		m.run("stop", errGeneric, "unmount first: data", "OCF_RESKEY_CRM_meta_timeout=5000") // which leaves no time to wait
	}
}

func TestControld_AdoptsADaemonWithLockspaces(t *testing.T) {
	m := newMachine(t)
	m.write("state", "active\n")
	m.run("monitor", notRunning, "") // it serves applications only
	m.write("dlm/data/id", "1")
	m.run("monitor", success, "")
	if calls := m.read("calls"); strings.Contains(calls, "restart") {
		t.Errorf("monitor calls %q", calls)
	}

	if err := os.RemoveAll(m.dir + "/dlm/data"); err != nil {
		t.Fatal(err)
	}
	m.run("monitor", success, "")
	m.run("stop", success, "")
	m.run("monitor", notRunning, "")
}

func TestControld_UnknownStateIsNotHealthy(t *testing.T) {
	m := newMachine(t)
	m.run("start", success, "")
	m.write("state", "")
	m.run("monitor", errGeneric, "does not report the state")
}

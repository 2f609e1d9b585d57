//go:build e2e

// Package ocf tests the OCF agent of this folder with stand-ins for Pacemaker and systemd.
package ocf

import (
	"encoding/xml"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// Exit statuses of OCF agents.
const (
	success       = 0
	errGeneric    = 1
	errArgs       = 2
	errInstalled  = 5
	errConfigured = 6
	notRunning    = 7
)

// programs are stand-ins for what the agent calls. systemctl keeps the state of the daemon in the file state.
var programs = map[string]string{
	"ocf-shellfuncs": `OCF_SUCCESS=0 OCF_ERR_GENERIC=1 OCF_ERR_ARGS=2 OCF_ERR_UNIMPLEMENTED=3 OCF_ERR_INSTALLED=5 OCF_ERR_CONFIGURED=6 OCF_NOT_RUNNING=7
ocf_exit_reason() { echo "$1" >&2; }
ocf_is_true() { case $1 in true | yes | 1 | on) true ;; *) false ;; esac; }`,
	"crm_attribute": `#!/bin/sh
cat "$DIR/$4" 2>/dev/null || echo true`,
	"gulm_noded": `#!/bin/sh
[ "$1 $2" = "--check --lenient" ] && shift 2 && check=yes
[ $# = 0 ] || [ "$1" = --log-level ] || { echo "unknown option $1" >&2; exit 2; }
[ -z "$check" ] || ! cat "$DIR/fault" 2>/dev/null || exit 2`,
	"systemctl": `#!/bin/sh
echo "$*" >>"$DIR/calls"
case $1 in
restart) cat "$GULM_DROPIN" >"$DIR/unit"; echo active >"$DIR/state"; [ -e "$DIR/other" ] || touch "$GULM_RUN_DIR/kernel.json" ;;
stop) [ -e "$DIR/needed" ] || echo inactive >"$DIR/state" ;;
show) cat "$DIR/state" ;;
esac`,
}

// machine is a folder with stand-ins for a machine.
type machine struct {
	*testing.T
	dir string
}

func newMachine(t *testing.T) machine {
	m := machine{t, t.TempDir()}
	for name, text := range programs {
		m.write("bin/"+name, text)
	}
	m.write("state", "inactive\n")
	m.write("run/gulm/node.sock", "")
	m.write("dlm/.keep", "")
	return m
}

func (m machine) write(name, text string) {
	m.Helper()
	path := filepath.Join(m.dir, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o755)); err != nil {
		m.Fatal(err)
	}
}

func (m machine) read(name string) string {
	text, _ := os.ReadFile(filepath.Join(m.dir, name))
	return string(text)
}

// run calls the agent, and fails the test unless it ends with the status and its output has the text.
func (m machine) run(action string, status int, text string, env ...string) {
	m.Helper()
	cmd := exec.Command("./controld", action)
	cmd.Env = append([]string{
		"PATH=" + m.dir + "/bin:/usr/bin:/bin", "DIR=" + m.dir, "OCF_FUNCTIONS_DIR=" + m.dir + "/bin",
		"GULM_DROPIN=" + m.dir + "/run/systemd/pacemaker.conf", "GULM_RUN_DIR=" + m.dir + "/run/gulm", "GULM_LOCKSPACES=" + m.dir + "/dlm",
		"OCF_RESKEY_CRM_meta_timeout=6000",
	}, env...)
	out, err := cmd.CombinedOutput()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		m.Fatal(err)
	}
	if got := cmd.ProcessState.ExitCode(); got != status || !strings.Contains(string(out), text) {
		m.Errorf("%s %v: exit %d, output %q; want exit %d and %q", action, env, got, out, status, text)
	}
}

func TestControld_lifeOfAClone(t *testing.T) {
	m := newMachine(t)
	m.run("monitor", notRunning, "")
	m.run("stop", success, "")
	m.run("start", success, "", "OCF_RESKEY_args=--log-level debug")
	m.run("monitor", success, "")
	if unit := m.read("unit"); !strings.Contains(unit, "Before=pacemaker.service") || !strings.Contains(unit, "/bin/gulm_noded --log-level debug\n") {
		t.Errorf("unit of the daemon: %q", unit)
	}

	calls := m.read("calls")
	m.run("start", success, "") // again, without effect
	if again := strings.TrimPrefix(m.read("calls"), calls); strings.Contains(again, "restart") {
		t.Errorf("second start calls %q", again)
	}
	m.run("stop", success, "")
	m.run("monitor", notRunning, "")
	m.run("stop", success, "")
}

func TestControld_restartOfTheDaemonIsNoFailure(t *testing.T) {
	m := newMachine(t)
	m.run("start", success, "")
	for state, status := range map[string]int{"deactivating": success, "activating": success, "active": success, "failed": notRunning, "inactive": notRunning} {
		m.write("state", state+"\n")
		m.run("monitor", status, "")
	}
}

func TestControld_startNeedsFencing(t *testing.T) {
	m := newMachine(t)
	m.write("stonith-enabled", "false\n")
	m.run("start", errConfigured, "stonith-enabled is false")
	m.run("monitor", notRunning, "")
	m.run("start", success, "", "OCF_RESKEY_allow_stonith_disabled=true")

	m = newMachine(t)
	m.write("bin/crm_attribute", "#!/bin/sh\nexit 102")
	m.run("start", errGeneric, "cannot read stonith-enabled")
}

func TestControld_startNeedsTheDLM(t *testing.T) {
	m := newMachine(t)
	m.write("other", "")
	m.run("start", errGeneric, "does not control the kernel's DLM")
}

func TestControld_stopWaitsForLockspaces(t *testing.T) {
	m := newMachine(t)
	m.run("start", success, "")
	m.write("dlm/data/id", "1")
	m.run("stop", errGeneric, "kernel lockspaces are in use, unmount first: data")
	m.run("monitor", success, "")
	if strings.Contains(m.read("calls"), "stop") {
		t.Error("daemon stopped under a mounted file system")
	}
}

// TestControld_stopLeavesTheDaemonToPrograms: a failed stop would make Pacemaker fence the node.
func TestControld_stopLeavesTheDaemonToPrograms(t *testing.T) {
	m := newMachine(t)
	m.run("start", success, "")
	m.write("needed", "")
	m.run("stop", success, "")
	m.run("monitor", notRunning, "")
}

func TestControld_validate(t *testing.T) {
	m := newMachine(t)
	m.run("validate-all", success, "")
	m.run("validate-all", errConfigured, "unknown option -s", "OCF_RESKEY_args=-s 0")
	m.run("validate-all", errInstalled, "none is not installed", "OCF_RESKEY_daemon=none")
	m.write("bin/dlm_controld", "#!/bin/sh")
	m.run("validate-all", errConfigured, "is not gulm_noded", "OCF_RESKEY_daemon=dlm_controld")
	m.run("promote", 3, "usage:")
}

func TestControld_metadata(t *testing.T) {
	m := newMachine(t)
	cmd := exec.Command("./controld", "meta-data")
	cmd.Env = []string{"PATH=/usr/bin:/bin", "OCF_FUNCTIONS_DIR=" + m.dir + "/bin"}
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	var doc struct {
		XMLName    xml.Name `xml:"resource-agent"`
		Parameters []struct {
			Name string `xml:"name,attr"`
		} `xml:"parameters>parameter"`
	}
	if err := xml.Unmarshal(out, &doc); err != nil || len(doc.Parameters) != 3 {
		t.Errorf("%v, parameters %v", err, doc.Parameters)
	}
}

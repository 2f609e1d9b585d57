//go:build e2e

package noded

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
)

const (
	template = "gulm-lock@app"
	// unitPatience is long enough for a wrong release to reach the rival.
	unitPatience = 2 * time.Second
)

// unitNode is the node n1 under a real systemd, with the shipped template. The node n2 has none.
type unitNode struct {
	*realSystemd
	tool string
}

// newUnitNode installs app.service, whose last hook lasts until finishStop. settings are further lines of it.
func newUnitNode(t *testing.T, settings string) (*farm, unitNode) {
	t.Helper()
	needSystemd(t)
	f := newServersWith(t, "heartbeat_rate = 2.0", 1, "n1", "n2")
	f.startNode("n2")
	f.awaitNode("n2")
	tool, err := exec.LookPath("gulm_tool")
	f.Must(err)
	n := unitNode{f.bootNode(""), tool}
	text, err := os.ReadFile("../../../deploy/package/systemd/gulm-lock@.service")
	f.Must(err)
	n.install("gulm-lock@.service", strings.ReplaceAll(string(text), "/usr/bin/gulm_tool", tool)+"[Service]\nStandardError=append:"+f.Path("template.log")+"\n")
	n.install("app.service", "[Service]\nExecStart=sleep infinity\nExecStopPost=sh -c 'until [ -e "+f.Path("stopped")+" ]; do sleep 0.1; done'\n"+settings)
	n.does("start", unit)
	return f, n
}

func (n unitNode) install(name, text string) {
	path := filepath.Join(n.dir, "units", name)
	n.f.Must(errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)))
	n.does("daemon-reload")
}

func (n unitNode) finishStop() { n.f.Must(os.WriteFile(n.f.Path("stopped"), nil, 0o600)) }

func (n unitNode) await(name, property, value string) {
	n.f.t.Helper()
	n.f.eventually(name+" to have "+property+"="+value, func() bool { got, _ := n.ctl("show", "-P", property, name); return got == value })
}

// inside runs a command on the machine.
func (n unitNode) inside(args ...string) (string, error) {
	out, err := exec.Command("nsenter", append([]string{"-t", n.pid, "-p", "-m", "-u", "-i", "-C"}, args...)...).CombinedOutput()
	return string(out), err
}

func (n unitNode) mustInside(args ...string) {
	n.f.t.Helper()
	if out, err := n.inside(args...); err != nil {
		n.f.t.Fatalf("%v: %v: %s", args, err, out)
	}
}

// startWithRival returns when the service runs, with a job on n2 that waits for its lock.
func (n unitNode) startWithRival() *command {
	n.f.t.Helper()
	n.does("start", template)
	n.await("app", "SubState", "running")
	rival := n.f.run("n2", "echo held; read line", "--lock", "app")
	n.f.awaitWaiter()
	return rival
}

func (n unitNode) endJob() {
	req := &gulmv1.EndJobRequest{Lockspace: []byte("jobs"), Name: []byte("app"), Operator: "alice", DryRun: true}
	holder, err := n.f.Admin("lk1").EndJob(n.f.t.Context(), req)
	n.f.Must(err)
	req.Token, req.DryRun = holder.GetToken(), false
	n.f.eventually("the confirmation of the order", func() bool {
		reply, _ := n.f.Admin("lk1").EndJob(n.f.t.Context(), req)
		return reply.GetEnding()
	})
}

func (n unitNode) reports(text string) bool {
	return slices.ContainsFunc(n.f.status().GetWaits(), func(w *gulmv1.Wait) bool {
		return w.GetKind() == string(diagnosis.KindNodeUnit) && strings.Contains(w.GetText(), text)
	})
}

func (n unitNode) kill(name string) { n.does("kill", "--kill-who=main", "--signal=KILL", name) }

func TestUnit_KeepsTheLockUntilItsLastHookHasEnded(t *testing.T) {
	for name, end := range map[string]func(unitNode){
		"the template is stopped": func(n unitNode) { n.does("stop", "--no-block", template) },
		"the template is killed":  func(n unitNode) { n.kill(template) },
		"the service crashes":     func(n unitNode) { n.kill("app") },
		"end-job":                 unitNode.endJob,
		"the template is killed while the daemon is away": func(n unitNode) {
			n.freeze(n.does("show", "-P", "MainPID", unit))
			n.kill(template)
		},
	} {
		t.Run(name, func(t *testing.T) {
			f, n := newUnitNode(t, "")
			rival := n.startWithRival()
			end(n)
			n.await("app", "SubState", "stop-post")
			n.await(unit, "SubState", "running")
			rival.silent(t, unitPatience)
			n.kill(unit)
			rival.silent(t, unitPatience)
			n.finishStop()
			rival.reads(t, "held")
			f.noneFenced()
		})
	}
}

func TestUnit_KeepsTheLockAfterAFailedHookUntilTheOperatorActs(t *testing.T) {
	for name, c := range map[string]struct {
		settings string
		end      func(unitNode)
	}{
		"at a stop":        {"ExecStopPost=false\n", func(n unitNode) { n.does("stop", template) }},
		"at a timeout":     {"ExecStopPost=sleep infinity\nTimeoutStopSec=1\n", unitNode.endJob},
		"before a restart": {"ExecStopPost=false\nRestart=always\nRestartSec=1h\n", func(n unitNode) { n.kill("app"); n.await("app", "SubState", "auto-restart"); n.kill(template) }},
	} {
		t.Run(name, func(t *testing.T) {
			f, n := newUnitNode(t, c.settings)
			n.finishStop()
			rival := n.startWithRival()
			c.end(n)
			f.eventually("the problem", func() bool { return n.reports("systemctl reset-failed app.service") })
			n.does("daemon-reload")
			n.kill(unit)
			rival.silent(t, unitPatience)
			n.does("reset-failed", "app")
			rival.reads(t, "held")
			f.noneFenced()
		})
	}
}

func TestUnit_ThatKeepsCrashingMovesOn(t *testing.T) {
	f, n := newUnitNode(t, "ExecStopPost=-false\nRestart=always\nRestartSec=1500ms\n[Unit]\nStartLimitIntervalSec=0\n")
	n.finishStop()
	rival := n.startWithRival()
	n.install("app.service.d/crash.conf", "[Service]\nExecStart=\nExecStart=false\n")
	n.kill("app")
	rival.reads(t, "held")
	f.eventually("the reason", n.logged(f.Path("template.log"), "keeps crashing"))
}

func TestUnit_OnADrainedNodeCanStopAndIsWatched(t *testing.T) {
	f, n := newUnitNode(t, "")
	n.finishStop()
	f.Must(os.WriteFile(f.Path("save"), []byte(n.tool+" run --lock inner -- touch "+f.Path("saved")), 0o600))
	n.install("app.service.d/save.conf", "[Service]\nExecStop=sh "+f.Path("save")+"\n")
	rival := n.startWithRival()
	f.drain("n1", 0)
	rival.reads(t, "held")
	if _, err := os.Stat(f.Path("saved")); err != nil {
		t.Errorf("the stop has not got its own lock: %v", err)
	}
	time.Sleep(13 * time.Second) // the daemon forgets a unit 10 s after the last request for it, which follows the stop by 2 s
	n.does("start", "app")
	f.eventually("the problem", func() bool { return n.reports("app.service runs without its lock") })
}

func TestUnit_StopOnRequestIsNoSuccess(t *testing.T) {
	f, n := newUnitNode(t, "")
	n.finishStop()
	rival := n.startWithRival()
	n.does("stop", template)
	rival.reads(t, "held")
	f.eventually("the line of the run", n.logged(n.daemonLog, "signal SIGTERM"))
}

func TestUnit_KeepsTheLockWhileSystemdDoesNotAnswer(t *testing.T) {
	f, n := newUnitNode(t, "")
	n.finishStop()
	rival := n.startWithRival()
	pid := n.does("show", "-P", "MainPID", template)
	n.mustInside("mv", "/run/systemd/private", "/run/systemd/away")
	n.mustInside("kill", "-KILL", pid)
	f.eventually("a failed question", n.logged(n.daemonLog, "cannot see whether a unit has stopped"))
	rival.silent(t, unitPatience)
	n.mustInside("mv", "/run/systemd/away", "/run/systemd/private")
	rival.reads(t, "held")
	n.await("app", "ActiveState", "inactive")
}

func TestUnit_KeepsTheLockWhileAProcessIsLeft(t *testing.T) {
	_, n := newUnitNode(t, "KillMode=process\nExecStart=\nExecStart=sh -c 'sleep 1d & exec sleep infinity'\n")
	n.finishStop()
	rival := n.startWithRival()
	n.does("stop", template)
	n.await("app", "ActiveState", "inactive")
	n.does("daemon-reload")
	rival.silent(t, unitPatience)
	n.mustInside("sh", "-c", "kill $(cat /sys/fs/cgroup/system.slice/app.service/cgroup.procs)")
	rival.reads(t, "held")
}

func TestUnit_KeepsTheLockWhileItsStartIsQueued(t *testing.T) {
	f, n := newUnitNode(t, "[Unit]\nWants=slow.service\nAfter=slow.service\n")
	n.install("slow.service", "[Service]\nType=oneshot\nExecStart=sleep infinity\n")
	n.does("start", template)
	n.await("slow", "ActiveState", "activating")
	rival := f.run("n2", "echo held; read line", "--lock", "app")
	f.awaitWaiter()
	n.kill(template)
	rival.reads(t, "held")
	if job := n.does("show", "-P", "Job", "app"); job != "" {
		t.Errorf("the lock has moved, and the service still has job %s", job)
	}
}

func TestUnit_IsStoppedWhenTheNodeLosesItsSession(t *testing.T) {
	f, n := newUnitNode(t, "")
	n.does("start", template)
	n.await("app", "SubState", "running")
	n.install(unit+".d/z.conf", "[Service]\nRestart=no\nExecStopPost=\n") // no next process helps
	_, err := f.Admin("lk1").ForceExpire(t.Context(), &gulmv1.ForceExpireRequest{Node: "n1", Reason: "test"})
	f.Must(err)
	n.await("app", "SubState", "stop-post")
}

func TestUnit_IsStoppedByADaemonThatCannotLogIn(t *testing.T) {
	f, n := newUnitNode(t, "")
	n.does("start", template)
	n.await("app", "SubState", "running")
	f.Kill("lk1")
	n.does("restart", "--no-block", unit)
	n.await(unit, "SubState", "start")
	n.kill(template)
	n.await("app", "SubState", "stop-post")
}

func TestUnit_StartedByHandOnAStandbyIsAProblem(t *testing.T) {
	f, n := newUnitNode(t, "")
	n.finishStop()
	holder := f.run("n2", "echo held; read line", "--lock", "app")
	holder.reads(t, "held")
	n.does("start", template)
	f.awaitWaiter()
	isReported := func() bool { return n.reports("app.service runs without its lock") }
	n.does("start", "app")
	f.eventually("the problem", isReported)
	holder.say(t, "")
	f.eventually("the end of the problem, since the node has the lock", func() bool { return !isReported() })
	n.await("app", "SubState", "running")
}

func TestUnit_ExitStatusAndRejections(t *testing.T) {
	_, n := newUnitNode(t, "")
	const works = "[Service]\nType=oneshot\nExecStart=true\n"
	for name, text := range map[string]string{
		"works.service":    works,
		"fails.service":    "[Service]\nExecStart=false\n",
		"unready.service":  "[Service]\nExecStartPre=false\nExecStart=true\nRestart=always\nRestartSec=1h\n",
		"needy.service":    works + "[Unit]\nRequires=unready.service\nAfter=unready.service\n",
		"timed.service":    works,
		"timed.timer":      "[Timer]\nOnActiveSec=1d\n",
		"wanted.service":   works,
		"whole.service":    works,
		"part.service":     "[Unit]\nPartOf=whole.service\nAfter=wanted.service\n[Service]\nExecStart=sleep infinity\n",
		"wants.target":     "[Unit]\nWants=wanted.service\n",
		"locks.service":    works + "ExecStart=" + n.tool + " run -- true\nExecStart=true\n",
		"early.service":    works + "[Unit]\nBefore=network.target\n",
		"stubborn.service": works + "[Unit]\nRefuseManualStop=yes\n",
	} {
		n.f.Must(os.WriteFile(filepath.Join(n.dir, "units", name), []byte(text), 0o600))
	}
	n.f.Must(os.Symlink("works.service", filepath.Join(n.dir, "units", "alias.service")))
	n.does("daemon-reload")
	n.does("start", "app", "timed.timer", "part", "wants.target")
	for _, c := range []struct{ command, status, says string }{
		{"works", "0", "running works.service"},
		{"works --announce n1", "1", "works.service has ended within a minute"},
		{"fails", "1", `fails.service has failed with result "exit-code"`},
		{"unready", "1", "journalctl -u unready.service"},
		{"needy", "1", "needy.service has not started"},
		{"app", "125", "app.service runs without its lock"},
		{"missing", "125", "not-found"},
		{"alias", "125", "another name of works.service"},
		{"timed", "125", "TriggeredBy=timed.timer"},
		{"wanted", "125", "WantedBy=wants.target"},
		{"whole", "125", "PartOf= it: part.service"},
		{"locks", "125", "takes a lock itself"},
		{"early", "125", "stops only after network.target"},
		{"stubborn", "125", "RefuseManualStop="},
		{"works --lockspace other --lease 30s", "125", "cannot have a lease"},
		{"works --command-only", "125", "cannot be combined"},
		{"works --coprocess --lock works", "125", "cannot be combined"},
		{"works -- true", "125", "cannot be combined"},
	} {
		out, _ := n.inside("sh", "-c", n.tool+" run --unit "+c.command+"; echo status $?")
		if !strings.Contains(out, c.says) || !strings.HasSuffix(out, "status "+c.status+"\n") {
			t.Errorf("--unit %s: want status %s and %q, got:\n%s", c.command, c.status, c.says, out)
		}
	}
	if out, _ := n.inside("unshare", "--pid", "--fork", n.tool, "run", "--unit", "works"); !strings.Contains(out, "cannot be used in a container") {
		t.Errorf("in a container: %s", out)
	}
	n.await("app", "SubState", "running")
}

//go:build e2e

package noded

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	nodelogin "lock_gulmd/client/machine"
	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/internal/noded/jobs"
	"lock_gulmd/cmd/internal/noded/programs"
	"lock_gulmd/cmd/internal/service"
	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/identity"
	"lock_gulmd/server/diagnosis"
)

// heir is node n1 of a leases-only cluster, with all its settings in files, and a job.
type heir struct {
	*farm
	dir, good string
	files     identity.Files
	pem       map[string][]byte
	daemon    *command
	job       *command
}

func newHeir(t *testing.T, clusterSettings string) *heir {
	t.Helper()
	t.Parallel()
	f := &farm{t: t, procs: map[string]*command{}, Cluster: testbed.NewCluster(t, localcluster.Config{
		Name: "farm", Servers: []string{"lk1"}, Nodes: []string{"n1", "n2"}, TLS: true, Settings: clusterSettings, Methods: func(string) string { return "" },
	})}
	f.StartServer("lk1")
	dir := t.TempDir()
	h := &heir{farm: f, dir: dir, files: identity.Files{Cert: dir + "/node.pem", Key: dir + "/node.key", CA: dir + "/ca.pem"}, pem: map[string][]byte{}}
	h.good = fmt.Sprintf("servers = [%q]\nrun_dir = %q\nstate_dir = \"\"\nkernel_dlm = false\n", f.Addresses()[0], f.runDir("n1"))
	f.nodeEnv = []string{"TMPDIR=" + t.TempDir()}
	issued := f.Cert(identity.Node, "n1")
	for to, from := range map[string]string{h.files.Cert: issued.Cert, h.files.Key: issued.Key, h.files.CA: issued.CA} {
		var err error
		h.pem[to], err = os.ReadFile(from)
		f.Must(err)
	}
	h.repair()
	h.startDaemon()
	h.awaitNode("n1")
	h.job = f.run("n1", "trap '' TERM; echo held; while read line; do echo $line; done")
	h.job.reads(t, "held")
	h.awaitRecord()
	return h
}

// awaitRecord waits until the daemon has recorded its settings, which it does beside serving.
func (h *heir) awaitRecord() {
	h.eventually("the record", func() bool { _, err := os.Stat(h.record()); return err == nil })
}

func (h *heir) record() string { return filepath.Join(h.runDir("n1")+".last-good", "record") }

func (h *heir) toml() string { return filepath.Join(h.dir, SettingsFile) }

func (h *heir) put(path, text string) {
	h.Must(errors.Join(os.WriteFile(path+".new", []byte(text), 0o600), os.RemoveAll(path), os.Rename(path+".new", path)))
}

func (h *heir) repair() {
	h.put(h.toml(), h.good)
	for path, data := range h.pem {
		h.put(path, string(data))
	}
}

func (h *heir) startDaemon(args ...string) *command {
	h.daemon = h.start("n1", h.nodeEnv, "gulm_noded", append([]string{"--config", h.dir}, args...)...)
	return h.daemon
}

func (h *heir) restart(args ...string) {
	h.daemon.End(syscall.SIGKILL)
	h.startDaemon(args...)
}

// faults returns what status shows of the node's settings.
func (h *heir) faults() (texts string) {
	status, err := h.Status("lk1")
	if err != nil {
		return err.Error()
	}
	for _, w := range status.GetWaits() {
		if w.GetKind() == string(diagnosis.KindNodeSettings) {
			texts += w.GetText() + "\n"
		}
	}
	return texts
}

// wantTakenOver checks that the daemon serves, that the job runs, and that status shows a text, or nothing for "".
func (h *heir) wantTakenOver(what, shown string) {
	h.t.Helper()
	proctest.Eventually(h.t, func() string {
		if !h.daemon.Running() {
			h.t.Fatalf("%s: the daemon has exited:\n%s", what, h.daemon.Log)
		}
		got := h.faults()
		if !strings.Contains(h.daemon.Log.String(), "node logged in") || !strings.Contains(got, shown) || shown == "" && got != "" {
			return fmt.Sprintf("%s: status shows %q, want %q:\n%s", what, got, shown, h.daemon.Log)
		}
		return ""
	})
	h.awaitNode("n1")
	h.job.say(h.t, "alive")
	h.job.reads(h.t, "alive")
}

const inheritedLease = "heartbeat_rate = 0.2 allowed_misses = 299 cluster_lease = 600"

func TestRestart_TakesOverWithFaultySettings(t *testing.T) {
	h := newHeir(t, inheritedLease)
	add := func(text string) func() { return func() { h.put(h.toml(), h.good+text) } }
	moved := strings.Replace(h.good, h.runDir("n1"), h.runDir("n2"), 1)
	for _, c := range []struct {
		what   string
		damage func()
		args   []string
		shown  string
	}{
		{"wrong value", add(`log_level = "warning"`), nil, h.toml() + `: log_level = "warning": choose debug, info, warn or error (line 5)`},
		{"second restart", func() {}, nil, "(line 5)"},
		{"syntax", add("log_level = warn"), nil, h.toml() + ":5: "},
		{"unknown key", add("\nverbosity = 3"), nil, "(line 6)"},
		{"wrong type", add("\n\nlog_format = [1]"), nil, h.toml() + ":7: log_format"},
		{"no such owner", add("[[socket]]\nlockspace = \"a\"\nowner = \"no-such-user\""), nil, "no-such-user"},
		{"no such watchdog", add(`watchdog = "/no/such/device"`), nil, "/no/such/device"},
		{"empty", func() { h.put(h.toml(), "") }, nil, "servers is not set"},
		{"deleted", func() { h.Must(os.Remove(h.toml())) }, nil, "does not exist"},
		{"directory", func() { h.Must(os.Mkdir(h.toml(), 0o700)) }, nil, "is a directory"},
		{"FIFO", func() { h.Must(errors.Join(os.Remove(h.toml()), syscall.Mkfifo(h.toml(), 0o600))) }, nil, "cannot be read within"},
		{"other run_dir", func() { h.put(h.toml(), moved) }, nil, "(line 2)"},
		{"unknown flag", h.repair, []string{"--verbose"}, "unknown flag: --verbose"},
		{"wrong flag", func() {}, []string{"--kernel-dlm=maybe"}, "maybe"},
	} {
		c.damage()
		h.restart(c.args...)
		h.wantTakenOver(c.what, c.shown)
	}
	h.put(h.toml(), strings.Replace(h.good, h.Addresses()[0], h.Machine("n2").Core, 1))
	h.restart()
	h.wantTakenOver("other servers", "")
}

func TestRestart_TakesOverWithFaultyCertificates(t *testing.T) {
	h := newHeir(t, inheritedLease)
	ca := testbed.CAOf(t, h.CA)
	for _, c := range []struct {
		what   string
		damage func()
		shown  string
	}{
		{"no certificate", func() { h.Must(os.Remove(h.files.Cert)) }, h.files.Cert},
		{"truncated key", func() { h.put(h.files.Key, string(h.pem[h.files.Key][:50])) }, h.files.Key},
		{"readable key", func() { h.Must(os.Chmod(h.files.Key, 0o644)) }, "has mode 0644"},
		{"empty CA", func() { h.put(h.files.CA, "") }, h.files.CA},
		{"CA in DER", func() { h.put(h.files.CA, string(h.pem[h.files.CA])+string(ca.Newest().Raw)) }, h.files.CA + " has a certificate in DER form"},
		{"text after the certificate", func() { h.put(h.files.Cert, string(h.pem[h.files.Cert])+"-----BEGIN") }, h.files.Cert + " has a damaged"},
		{"other CA", func() { testbed.WriteCA(t, h.files.CA, testbed.NewCA(t)) }, "unknown authority"},
		{"other node", func() { testbed.WriteCertificate(t, h.files, ca.Issue("gulm://farm/node/n2"), ca) }, `"n2"`},
		{"other cluster", func() { testbed.WriteCertificate(t, h.files, ca.Issue("gulm://barn/node/n1"), ca) }, `"barn"`},
	} {
		h.repair()
		c.damage()
		h.restart()
		h.wantTakenOver(c.what, c.shown)
	}
	h.repair()
	h.wantTakenOver("repaired without a restart", "")
}

func TestRestart_AppliesGoodSettings(t *testing.T) {
	h := newHeir(t, inheritedLease)
	h.put(h.toml(), h.good+`log_format = "json"`)
	h.restart()
	h.wantTakenOver("good", "")
	h.eventually("the new record", func() bool { data, _ := os.ReadFile(h.record()); return strings.Contains(string(data), `"json"`) })
	h.put(h.toml(), h.good+`log_format = "jsno"`)
	h.restart()
	h.wantTakenOver("typo", "jsno")
	if log := h.daemon.Log.String(); !strings.Contains(log, `"msg":"node logged in"`) {
		t.Errorf("the newest good settings are not used:\n%s", log)
	}
}

func TestRestart_WithoutARecordUsesNoDefault(t *testing.T) {
	h := newHeir(t, inheritedLease)
	for _, text := range []string{h.good + `log_level = "warning"`, "log level\n" + h.good, h.good + "\nverbosity = 3"} {
		h.daemon.End(syscall.SIGKILL)
		h.put(h.record(), "{")
		h.put(h.toml(), text)
		h.WaitLog(h.startDaemon().Command, "cannot take over")
		h.repair()
		h.wantTakenOver(text, "")
	}
}

// The record is as release 0.5.0 writes it for a file that it tolerates.
func TestRestart_TakesOverWithTheRecordOfAnEarlierRelease(t *testing.T) {
	h := newHeir(t, inheritedLease)
	h.daemon.End(syscall.SIGKILL)
	h.put(h.toml(), h.good+"fcntl_timeout = 30\n[[socket]]\nlockspace = \"jobs\"\nmode = 432\n")
	h.put(h.record(), fmt.Sprintf(`{"config":%q,"settings":{"Servers":[%q],"TLSCert":%q,"TLSKey":%q,"TLSCA":%q,"Development":false,"Cluster":"farm",
		"Name":"n1","RunDir":%q,"StateDir":"","Group":"gulm","SessionsPerUser":1024,"Watchdog":"","WatchdogTimeout":10000000000,"WatchdogFeedIdle":false,
		"KernelDLM":false,"PanicOnOops":true,"FcntlTimeout":30000000000,"LogLevel":"info","LogFormat":"text",
		"Sockets":[{"Lockspace":"jobs","Owner":"","Group":"","Mode":432}]}}`, h.dir, h.Addresses()[0], h.files.Cert, h.files.Key, h.files.CA, h.runDir("n1")))
	h.startDaemon()
	h.wantTakenOver("upgrade", h.toml()+`: fcntl_timeout: "30" is not a duration`)
	h.awaitSocket(os.Getegid(), 0o660)
}

func TestStart_FailsWithNothingToTakeOver(t *testing.T) {
	h := newHeir(t, inheritedLease)
	running := h.daemon
	h.put(h.toml(), h.good+`log_level = "warning"`)
	h.startDaemon().Exits(ExitConfig) // beside the running one
	running.End(syscall.SIGKILL)
	h.startDaemon("--check").Exits(ExitConfig)
	h.startDaemon("--check", "--verbose").Exits(ExitConfig)
	h.startDaemon()
	h.wantTakenOver("after the failed ones", "(line 5)")

	h.job.End(syscall.SIGKILL)
	h.daemon.End(syscall.SIGTERM)
	if _, err := os.Stat(h.record()); err == nil {
		t.Error("the copy of the key outlives the logout")
	}
	h.startDaemon().Exits(ExitConfig)
}

func TestRestart_KillsLeasedJobsIfItCannotTakeOver(t *testing.T) {
	t.Parallel()
	for name, damage := range map[string]func(*heir){
		"no key": func(h *heir) { h.Must(errors.Join(os.Remove(h.record()), os.Remove(h.files.Key))) },
		"no settings": func(h *heir) {
			h.Must(errors.Join(os.Remove(h.record()), os.Remove(h.files.Cert), os.Remove(h.toml())))
		},
		"no servers": func(h *heir) { h.Kill("lk1"); h.put(h.toml(), "?") },
		"damaged login": func(h *heir) {
			login := filepath.Join(h.runDir("n1"), "login")
			h.Must(errors.Join(os.Remove(login), os.Mkdir(login, 0o700)))
		},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHeir(t, steadyExpiry+" cluster_lease = 6")
			h.daemon.End(syscall.SIGKILL)
			damage(h)
			h.startDaemon()
			h.job.ends(t)
		})
	}
}

func TestRestart_RetriesWhileLeasedJobsRun(t *testing.T) {
	h := newHeir(t, inheritedLease)
	h.daemon.End(syscall.SIGKILL)
	h.Must(errors.Join(os.Remove(h.record()), os.Remove(h.files.Cert)))
	h.WaitLog(h.startDaemon().Command, "cannot take over")
	h.repair()
	h.wantTakenOver("repaired", "")

	h.awaitRecord()
	h.daemon.End(syscall.SIGKILL)
	h.Must(errors.Join(os.Remove(h.record()), os.Remove(h.files.Cert)))
	h.WaitLog(h.startDaemon().Command, "cannot take over")
	h.daemon.End(syscall.SIGTERM)
	h.job.ends(t)
}

func TestRestart_KillsTheJobOfADamagedRecord(t *testing.T) {
	h := newHeir(t, inheritedLease)
	damaged, err := filepath.Glob(filepath.Join(h.runDir("n1"), programs.RecordDir, "*"))
	h.Must(err)
	doomed := h.job
	h.job = h.start("other", []string{h.socket("n1")}, "gulm_tool", "run", "--lock", "other", "--", "sh", "-c", "echo held; exec cat")
	h.job.reads(t, "held")
	h.daemon.End(syscall.SIGKILL)
	h.Must(errors.Join(os.Remove(damaged[0]), os.Mkdir(damaged[0], 0o700), os.Mkdir(filepath.Join(h.runDir("n1"), jobs.Dir, "stray"), 0o700)))
	h.startDaemon()
	doomed.ends(t)
	h.wantTakenOver("the other job", "")
}

func TestRestart_ServesWithoutASocketThatFails(t *testing.T) {
	h := newHeir(t, inheritedLease)
	obstacle := filepath.Join(h.runDir("n1"), "lockspace-a.sock")
	h.Must(os.MkdirAll(filepath.Join(obstacle, "x"), 0o700))
	h.put(h.toml(), h.good+"[[socket]]\nlockspace = \"a\"")
	h.restart()
	h.wantTakenOver("obstacle", obstacle)
	h.Must(os.Rename(obstacle, obstacle+".gone")) // in one step, since the daemon replaces an empty directory
	h.wantTakenOver("removed", "")

	obstacle = h.socketPath("n1") + newSuffix
	h.Must(os.MkdirAll(filepath.Join(obstacle, "x"), 0o700))
	h.restart()
	h.eventually("the fault of node.sock", func() bool { return strings.Contains(h.faults(), obstacle) })
	h.Must(os.Rename(obstacle, obstacle+".gone")) // in one step, since the daemon replaces an empty directory
	h.wantTakenOver("node.sock", "")
}

// TestPostStop_KillsOverdueJobs covers a daemon that crashes before it can do so, and is started again and again.
func TestPostStop_KillsOverdueJobs(t *testing.T) {
	t.Parallel()
	for lease, killed := range map[string]bool{inheritedLease: false, steadyExpiry + " cluster_lease = 6": true} {
		t.Run(lease, func(t *testing.T) {
			h := newHeir(t, lease)
			h.daemon.End(syscall.SIGKILL)
			env := append([]string{"SERVICE_RESULT=signal", "PATH=" + t.TempDir()}, h.nodeEnv...)
			h.eventually("the end of the job", func() bool {
				h.start("post-stop", env, "gulm_noded", "--config", h.dir).Exits(ExitOK)
				return !killed || !h.job.Running()
			})
			if !killed {
				h.job.say(t, "alive")
				h.job.reads(t, "alive")
			}
		})
	}
}

func TestRestart_GoesOnWithoutAWatchdogThatIsGone(t *testing.T) {
	h := newHeir(t, inheritedLease)
	dog := filepath.Join(t.TempDir(), "dog")
	h.Must(syscall.Mkfifo(dog, 0o600))
	reader, err := os.OpenFile(dog, os.O_RDWR, 0)
	h.Must(err)
	defer reader.Close()
	h.put(h.toml(), h.good+fmt.Sprintf("watchdog = %q", dog))
	h.restart()
	h.wantTakenOver("with a watchdog", "")

	h.Must(os.Remove(dog))
	h.restart()
	h.wantTakenOver("without", "")
	h.eventually("the alarm", func() bool {
		status, _ := h.Status("lk1")
		return strings.Contains(status.String(), string(diagnosis.KindNodeWatchdog))
	})
}

func TestRestart_GoesOnWithoutAnUnusedDLM(t *testing.T) {
	s := &Settings{RunDir: t.TempDir(), KernelDLM: true}
	if service.HasLockspaces() {
		proctest.Missing(t, "this host's kernel has lockspaces")
	}
	if err := os.WriteFile(filepath.Join(s.RunDir, "kernel.json"), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, s.inherits = range []bool{false, true} {
		d, err := newDaemon(s, linux{}, slog.New(slog.DiscardHandler))
		if (err == nil) != s.inherits {
			t.Fatalf("inherits: %v: %v", s.inherits, err)
		}
		if err == nil {
			d.programs.Close()
		}
	}
}

func TestStop_DuringTheLoginKillsLeasedJobs(t *testing.T) {
	h := newHeir(t, inheritedLease)
	h.Kill("lk1")
	h.put(h.toml(), h.good+"?")
	h.restart()
	h.awaitFolderLock()
	h.job.say(t, "alive")
	h.job.reads(t, "alive")
	h.daemon.End(syscall.SIGTERM)
	h.job.ends(t)
}

// slowFile makes each read of a file take longer than a restart waits, as a slow directory of users would.
func (h *heir) slowFile(path, text string) {
	renew := func() error { return errors.Join(syscall.Mkfifo(path+".new", 0o600), os.Rename(path+".new", path)) }
	h.Must(renew())
	var feeding sync.WaitGroup
	h.t.Cleanup(feeding.Wait)
	feeding.Go(func() {
		for ; h.t.Context().Err() == nil; time.Sleep(10 * time.Millisecond) {
			f, err := os.OpenFile(path, os.O_WRONLY|syscall.O_NONBLOCK, 0)
			if err != nil { // no reader yet
				continue
			}
			_ = renew() // so that the next reader does not share the text
			feeding.Go(func() {
				defer f.Close()
				time.Sleep(1500 * time.Millisecond)
				_, _ = f.WriteString(text) // the reader may have exited
			})
		}
	})
}

// TestRestart_WithoutARecordWaitsForSlowFiles is the upgrade of a busy machine from a release that keeps no record.
func TestRestart_WithoutARecordWaitsForSlowFiles(t *testing.T) {
	h := newHeir(t, inheritedLease)
	h.killIdle()
	h.Must(os.Remove(h.record()))
	h.slowFile(h.toml(), h.good)
	h.startDaemon()
	h.eventually("the takeover", func() bool {
		if !h.daemon.Running() {
			t.Fatalf("the daemon has exited:\n%s", h.daemon.Log)
		}
		return strings.Contains(h.daemon.Log.String(), "node logged in")
	})
}

// After ExitConfig systemd would not start the next process, which is to supervise the job.
func TestRestart_OnASignalWhileItCannotTakeOver(t *testing.T) {
	h := newHeir(t, inheritedLease)
	h.daemon.End(syscall.SIGKILL)
	h.Must(errors.Join(os.Remove(h.record()), os.Remove(h.files.Cert)))
	h.underSystemd("running")
	h.WaitLog(h.startDaemon().Command, "cannot take over")
	h.Must(h.daemon.Process.Signal(syscall.SIGTERM))
	h.daemon.Exits(ExitOK)
	h.job.say(t, "alive")
	h.job.reads(t, "alive")
}

// A node whose cluster is gone cannot log out. With its record it would keep the old name until the next boot.
func TestStop_WithoutServersForgetsTheRecord(t *testing.T) {
	h := newHeir(t, inheritedLease)
	h.killIdle()
	h.Kill("lk1")
	h.startDaemon()
	h.awaitFolderLock()
	h.daemon.End(syscall.SIGTERM)
	if _, err := os.Stat(h.record()); err == nil {
		t.Error("the record outlives the stop")
	}
}

// The parent of run_dir may outlive a boot, and a release that keeps no record does not delete one.
func TestStart_DeletesAStaleRecord(t *testing.T) {
	h := newHeir(t, inheritedLease)
	h.daemon.End(syscall.SIGKILL)
	h.Kill("lk1")
	h.Must(os.RemoveAll(h.runDir("n1")))
	h.startDaemon()
	h.eventually("the attempt to log in", func() bool { return nodelogin.HasLogin(h.runDir("n1")) })
	if _, err := os.Stat(h.record()); err == nil {
		t.Error("the next process would take the record of an earlier boot for that of this attempt")
	}
}

func (h *heir) awaitFolderLock() {
	h.eventually("the lock on the run directory", func() bool {
		pid, _ := os.ReadFile(filepath.Join(h.runDir("n1"), pidFile))
		return strings.TrimSpace(string(pid)) == itoa(h.daemon.Process.Pid)
	})
}

// killIdle kills the daemon once it has no program.
func (h *heir) killIdle() {
	h.job.End(syscall.SIGKILL)
	h.eventually("the end of the job's session", func() bool {
		left, _ := os.ReadDir(filepath.Join(h.runDir("n1"), programs.RecordDir))
		return len(left) == 0
	})
	h.daemon.End(syscall.SIGKILL)
}

// underSystemd gives later processes a systemd that has no jobs, and is in this state.
func (h *heir) underSystemd(state string) {
	bin := h.t.TempDir()
	h.Must(os.WriteFile(filepath.Join(bin, "systemctl"), []byte("#!/bin/sh\necho "+state+"\n"), 0o700))
	h.nodeEnv = append(h.nodeEnv, "PATH="+bin, "NOTIFY_SOCKET="+filepath.Join(bin, "notify"))
}

func (h *heir) awaitFault(text string) {
	h.eventually("status to show "+text, func() bool { return strings.Contains(h.faults(), text) })
	h.job.say(h.t, "alive")
	h.job.reads(h.t, "alive")
}

func TestBridge_TakesOverWithFaultyFiles(t *testing.T) {
	h := newHeir(t, inheritedLease)
	t.Cleanup(func() { service.RelieveBridge(h.runDir("n1"), reliefLimit) })
	h.underSystemd("running")
	h.restart()
	h.wantTakenOver("under systemd", "")
	h.Must(os.WriteFile(filepath.Join(h.runDir("n1"), "kernel.json"), []byte(mounted), 0o600))
	h.put(h.toml(), h.good+`log_level = "warning"`)
	h.Must(os.Remove(h.files.Key))
	h.Must(h.daemon.Process.Signal(syscall.SIGTERM))
	h.awaitFault("(line 5)")

	h.put(h.toml(), h.good+"\nverbosity = 3")
	h.startDaemon()
	h.wantTakenOver("after the bridge", "(line 6)")
}

func TestStandIn_TakesOverWithFaultyFiles(t *testing.T) {
	h := newHeir(t, inheritedLease)
	h.daemon.End(syscall.SIGKILL)
	h.put(h.toml(), h.good+`log_level = "warning"`)
	h.underSystemd("stopping")
	h.nodeEnv = append(h.nodeEnv, "SERVICE_RESULT=signal")
	h.startDaemon()
	h.awaitFault("(line 5)")
	h.job.End(syscall.SIGKILL)
	h.daemon.Exits(ExitOK)
	if nodelogin.HasLogin(h.runDir("n1")) {
		t.Errorf("the node has not logged out:\n%s", h.daemon.Log)
	}
}

func TestPredecessor_FailedReadIsNoFirstStart(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "run")
	if err := errors.Join(os.Mkdir(dir, 0o700), os.Mkdir(recordDirOf(dir), 0o700)); err != nil {
		t.Fatal(err)
	}
	putFile(t, filepath.Join(recordDirOf(dir), "record"), []byte(`{"config": "/etc"}`))
	var found, loaded *predecessor
	proctest.WithoutDescriptors(t, func() { found, loaded = findPredecessor(dir), loadPredecessor(dir) })
	for _, p := range []*predecessor{found, loaded} {
		if _, err := (origin{}).attempt(choice{inherited: p, unusable: true}, nil, nil); !errors.Is(err, syscall.EMFILE) {
			t.Errorf("the attempt with %+v: %v", p, err)
		}
	}
	if p := loadPredecessor(dir); p.record == nil || p.unread != nil || findPredecessor(dir) != nil {
		t.Errorf("afterwards: %+v", p)
	}
}

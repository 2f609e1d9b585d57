//go:build e2e

package lockserver

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/internal/settings"
	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/identity"
	"lock_gulmd/server"
	"lock_gulmd/server/diagnosis"
)

// heir is the only lock server of a cluster that has run, with its settings in files.
type heir struct {
	*farm
	m         *localcluster.Machine
	tmp, good string
	files     identity.Files
	intact    map[string][]byte
	process   *proctest.Command
}

func newHeir(t *testing.T) *heir {
	t.Helper()
	f := newFarm(t, localcluster.Config{Servers: []string{"lk1"}, TLS: true, Settings: testbed.LongExpiry})
	h := &heir{farm: f, m: f.Machine("lk1"), tmp: t.TempDir(), intact: map[string][]byte{}}
	h.files = identity.Files{Cert: h.in("server.pem"), Key: h.in("server.key"), CA: h.in("ca.pem")}
	h.good = fmt.Sprintf("data_dir = %q\nrun_dir = %q\nmembership_dir = %q\nhttp_listen = \"off\"\n", h.m.DataDir, h.m.RunDir, h.m.MembershipDir)
	issued, cluster := f.Cert(identity.Server, "lk1"), h.in(ccs.ClusterFile)
	for to, from := range map[string]string{h.files.Cert: issued.Cert, h.files.Key: issued.Key, h.files.CA: issued.CA, cluster: cluster} {
		var err error
		h.intact[to], err = os.ReadFile(from)
		f.Must(err)
	}
	h.repair()
	h.start()
	h.wantServing("first start", "")
	proctest.Eventually(t, func() string {
		if _, err := os.Stat(filepath.Join(h.m.DataDir, server.AcceptedFile)); err != nil {
			return err.Error()
		}
		return ""
	})
	return h
}

func (h *heir) in(name string) string { return filepath.Join(h.ConfigDir(), name) }

func (h *heir) put(path, text string) {
	h.Must(errors.Join(os.WriteFile(path+".new", []byte(text), 0o600), os.RemoveAll(path), os.Rename(path+".new", path)))
}

func (h *heir) repair() {
	h.put(h.in(SettingsFile), h.good)
	for path, data := range h.intact {
		h.put(path, string(data))
	}
}

// start gives no name: this host is none of the cluster's, so the certificate names the server.
func (h *heir) start(args ...string) *proctest.Command {
	cmd := exec.Command("lock_gulmd", append([]string{"--config", h.ConfigDir()}, args...)...)
	cmd.Env = append(os.Environ(), "TMPDIR="+h.tmp)
	h.process = proctest.Start(h.T, cmd)
	return h.process
}

func (h *heir) restart(args ...string) {
	h.process.End(syscall.SIGKILL)
	h.start(args...)
}

// wantServing checks that the server has its data, and that status shows a text, or nothing for "".
func (h *heir) wantServing(what, shown string) {
	h.T.Helper()
	proctest.Eventually(h.T, func() string {
		if !h.process.Running() {
			h.T.Fatalf("%s: the server has exited:\n%s", what, h.process.Log)
		}
		status, err := h.Status("lk1")
		got := ""
		for _, w := range status.GetWaits() {
			if w.GetKind() == string(diagnosis.KindServerSettings) {
				got += w.GetText() + "\n"
			}
		}
		if status.GetConfiguration() == 0 || !strings.Contains(got, shown) || shown == "" && got != "" {
			return fmt.Sprintf("%s: status shows %q, %v, want %q:\n%s", what, got, err, shown, h.process.Log)
		}
		return ""
	})
}

func TestRestart_ServesWithFaultySettings(t *testing.T) {
	h := newHeir(t)
	toml := h.in(SettingsFile)
	add := func(text string) func() { return func() { h.put(toml, h.good+text) } }
	for _, c := range []struct {
		what   string
		damage func()
		args   []string
		shown  string
	}{
		{"wrong value", add(`log_level = "warning"`), nil, toml + `: log_level = "warning": choose debug, info, warn or error (line 5)`},
		{"second restart", func() { h.put(toml, h.good+`log_level = "warning"`) }, nil, "(line 5)"},
		{"wrong type", add("log_level = 3"), nil, toml + ":5: "},
		{"unknown key", add("\nverbosity = 3"), nil, "(line 6)"},
		{"foreign address", add(`core_listen = "192.0.2.1:40040"`), nil, "192.0.2.1"},
		{"other log_store", add("log_store = \"bolt\"\nverbosity = 3"), nil, "(line 6)"},
		{"other run_dir", func() { h.put(toml, strings.Replace(h.good, h.m.RunDir, h.m.RunDir+"x", 1)+"verbosity = 3") }, nil, "(line 5)"},
		{"directory", func() { h.Must(errors.Join(os.Remove(toml), os.Mkdir(toml, 0o700))) }, nil, "is a directory"},
		{"FIFO", func() { h.Must(errors.Join(os.Remove(toml), syscall.Mkfifo(toml, 0o600))) }, nil, toml + " cannot be read"},
		{"no cluster.ccs", func() { h.Must(os.Remove(h.in(ccs.ClusterFile))) }, nil, ccs.ClusterFile},
		{"unknown flag", func() {}, []string{"--verbose"}, "--verbose"},
		{"other name", func() {}, []string{"--name", "lk9"}, "lk9"},
		{"no certificate", func() { h.Must(os.Remove(h.files.Cert)) }, []string{"--name", "lk1"}, h.files.Cert},
		{"other CA", func() { testbed.WriteCA(t, h.files.CA, testbed.NewCA(t)) }, nil, "unknown authority"},
		{"expired", func() {
			testbed.WriteCertificate(t, h.files, h.ca.Issue("gulm://farm/server/lk1", func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Hour) }), h.ca)
		}, nil, "expired"},
		{"readable key", func() { h.Must(os.Chmod(h.files.Key, 0o644)) }, nil, "has mode 0644"},
	} {
		h.repair()
		c.damage()
		h.restart(c.args...)
		h.wantServing(c.what, c.shown)
	}
	h.repair()
	h.wantServing("repaired without a restart", "")
}

func TestRestart_ServesIfNewSettingsCannotBeOpened(t *testing.T) {
	h := newHeir(t)
	taken, err := net.Listen("tcp", net.JoinHostPort(h.m.IP, "0"))
	h.Must(err)
	defer taken.Close()
	h.put(h.in(SettingsFile), h.good+fmt.Sprintf("raft_listen = %q", taken.Addr()))
	h.restart()
	h.wantServing("port in use", taken.Addr().String())
	h.repair()
	h.wantServing("undone", "")
}

func TestRestart_NotOnTheOldDirectories(t *testing.T) {
	h := newHeir(t)
	h.process.End(syscall.SIGTERM)
	data, membership := filepath.Join(t.TempDir(), "data"), filepath.Join(t.TempDir(), "membership")
	h.Must(exec.Command("cp", "-a", h.m.DataDir, data).Run())
	h.Must(exec.Command("cp", "-a", h.m.MembershipDir, membership).Run())
	identityFile := filepath.Join(h.m.DataDir, "identity.json") // it counts the starts
	before, err := os.ReadFile(identityFile)
	h.Must(err)
	damaged := filepath.Join(t.TempDir(), "damaged")
	h.Must(exec.Command("cp", "-a", h.m.DataDir, damaged).Run())
	h.Must(errors.Join(os.Remove(filepath.Join(damaged, "vote")), os.Mkdir(filepath.Join(damaged, "vote"), 0o700)))

	moved := strings.Replace(h.good, h.m.DataDir, data, 1)
	for _, c := range []struct {
		text   string
		args   []string
		status int
		shown  string
	}{
		{moved + `log_level = "warning"`, nil, ExitConfig, "data_dir is no longer"},
		{moved + `log_level = warn`, nil, ExitConfig, ":5: log_level"},
		{moved + `audit_log = "/missing/audit"`, nil, ExitConfig, "audit_log"},
		{strings.Replace(h.good, h.m.DataDir, data+"x", 1), nil, ExitConfig, "has no data"},
		{strings.Replace(h.good, h.m.MembershipDir, membership, 1) + "x = 1", nil, ExitConfig, "membership_dir is no longer"},
		{h.good + fmt.Sprintf("datadir = %q", data), nil, ExitConfig, "did you mean data_dir?"},
		{h.good + "log_level = warn", nil, ExitConfig, "data_dir may have changed"},
		{h.good, []string{"--datadir", data}, ExitConfig, "--datadir"},
		{strings.Replace(h.good, h.m.DataDir, damaged, 1), nil, ExitFailed, "cannot start"},
	} {
		h.put(h.in(SettingsFile), c.text)
		h.start(c.args...).Exits(c.status)
		if log := h.process.Log.String(); !strings.Contains(log, c.shown) {
			t.Errorf("%s %v: want %q in:\n%s", c.text, c.args, c.shown, log)
		}
	}
	if after, err := os.ReadFile(identityFile); string(after) != string(before) {
		t.Errorf("the old directory was used (%v)", err)
	}

	h.put(h.in(SettingsFile), moved)
	h.start()
	h.wantServing("moved", "")
}

func TestRestart_WithAFileThatCannotBeRead(t *testing.T) {
	h := newHeir(t)
	toml := h.in(SettingsFile)

	// A lease keeps even root from opening the file.
	leased, err := os.Open(toml)
	h.Must(err)
	defer leased.Close()
	_, err = unix.FcntlInt(leased.Fd(), unix.F_SETLEASE, unix.F_WRLCK)
	h.Must(err)
	for _, what := range []string{"leased", "leased at the second restart"} {
		h.restart()
		h.wantServing(what, toml)
	}
	h.Must(leased.Close())

	if os.Geteuid() != 0 {
		h.Must(os.Chmod(toml, 0))
		h.restart()
		h.wantServing("chmod", "permission denied")
	}

	h.put(toml, h.good+strings.Repeat("\n", host.MaxText))
	h.restart()
	h.process.Exits(ExitConfig)
	if log := h.process.Log.String(); !strings.Contains(log, "data_dir may have changed") {
		t.Errorf("edited and too large: the reason is not in:\n%s", log)
	}
}

func TestRestart_WithAnotherPathMisspelled(t *testing.T) {
	h := newHeir(t)
	h.put(h.in(SettingsFile), h.good+fmt.Sprintf("audit_lgo = %q", filepath.Join(h.tmp, "audit")))
	h.restart()
	h.wantServing("audit_lgo", "(line 5)")
}

func TestStart_NoSecondBootstrapAfterAMistypedMove(t *testing.T) {
	h := newHeir(t)
	proctest.Eventually(t, func() string {
		if records, _ := filepath.Glob(filepath.Join(h.m.MembershipDir, "*.json")); len(records) == 0 {
			return "there is no membership record"
		}
		return ""
	})
	h.process.End(syscall.SIGTERM)
	data := filepath.Join(t.TempDir(), "data")
	h.Must(os.Rename(h.m.DataDir, data))
	h.put(h.in(SettingsFile), strings.Replace(h.good, h.m.DataDir, data+"x", 1))
	h.start()
	proctest.Eventually(t, func() string {
		if strings.Contains(h.process.Log.String(), "cluster bootstrapped") {
			t.Fatal("the server has bootstrapped a second cluster")
		}
		if status, err := h.Status("lk1"); !status.GetDataLost() {
			return fmt.Sprintf("status does not say that the data is missing: %v, %v", status, err)
		}
		return ""
	})

	h.put(h.in(SettingsFile), strings.Replace(h.good, h.m.DataDir, data, 1))
	h.restart()
	h.wantServing("corrected", "")
}

func TestRestart_WithoutARecordUsesNoDefault(t *testing.T) {
	h := newHeir(t)
	h.process.End(syscall.SIGKILL)
	h.Must(os.RemoveAll(filepath.Join(h.m.RunDir, recordDir)))
	for _, text := range []string{h.good + `log_level = "warning"`, "log level\n" + h.good, h.good + `datadir = "/fast/gulm"`} {
		h.put(h.in(SettingsFile), text)
		h.start().Exits(ExitConfig)
	}
	h.repair()
	h.start()
	h.wantServing("repaired", "")
}

func TestRestart_FailedReadOfTheRecordIsNoFirstStart(t *testing.T) {
	h := newHeir(t)
	record := filepath.Join(h.m.RunDir, recordDir, "record")
	h.process.End(syscall.SIGKILL)
	h.Must(errors.Join(os.RemoveAll(record), os.Symlink(record, record))) // root cannot read that either
	for _, text := range []string{h.good + `log_level = "warning"`, strings.Replace(h.good, h.m.DataDir, h.tmp, 1)} {
		h.put(h.in(SettingsFile), text)
		h.start().Exits(ExitFailed)
		if log := h.process.Log.String(); !strings.Contains(log, record) {
			t.Errorf("the record is not named in:\n%s", log)
		}
	}
	h.repair()
	h.start()
	h.wantServing("with good files", "")
}

func TestStart_FailsWithNothingToContinue(t *testing.T) {
	h := newHeir(t)
	running := h.process
	h.put(h.in(SettingsFile), h.good+`log_level = "warning"`)
	h.start().Exits(ExitConfig) // beside the running one
	running.End(syscall.SIGTERM)
	h.start("--check").Exits(ExitConfig)
	h.start()
	h.wantServing("after a clean stop", "(line 5)")

	h.process.End(syscall.SIGKILL)
	h.Must(os.RemoveAll(h.m.RunDir)) // a boot
	h.start().Exits(ExitConfig)
}

func TestRestart_NotWithARevokedCertificate(t *testing.T) {
	h := newHeir(t)
	h.process.End(syscall.SIGKILL)
	own, err := h.files.Read()
	h.Must(err)
	h.Must(h.ca.Revoke(own.Pair.Leaf))
	testbed.WriteCA(t, h.files.CA, h.ca)
	h.start().Exits(ExitConfig)
}

// The audit log may be on a file system that waits for this server, so a restart looks only at a new one.
func TestRestart_ExaminesOnlyANewAuditLog(t *testing.T) {
	h := newHeir(t)
	dir := filepath.Join(t.TempDir(), "shared")
	audited := h.good + fmt.Sprintf("audit_log = %q\n", filepath.Join(dir, "audit"))
	h.put(h.in(SettingsFile), audited)
	h.restart()
	h.wantServing("new and missing", "audit_log")

	h.Must(os.Mkdir(dir, 0o700))
	h.restart()
	h.wantServing("new", "")
	proctest.Eventually(t, func() string {
		if record, _ := os.ReadFile(filepath.Join(h.m.RunDir, recordDir, "record")); !strings.Contains(string(record), dir) {
			return "the audit log is not recorded"
		}
		return ""
	})

	h.process.End(syscall.SIGKILL)
	h.Must(os.RemoveAll(dir))
	h.put(h.in(SettingsFile), audited+`log_format = "json"`)
	h.WaitLog(h.start(), "starting")
	if log := h.process.Log.String(); !strings.Contains(log, `"msg":"starting"`) {
		t.Errorf("a valid change is ignored:\n%s", log)
	}
}

func TestReload_ShowsWhatTheNextBootWouldFind(t *testing.T) {
	h := newHeir(t)
	for shown, damage := range map[string]func(){
		"log_levl":    func() { h.put(h.in(SettingsFile), h.good+"log_levl = \"debug\"\n") },
		"server.pem":  func() { h.put(h.files.Cert, "damaged") },
		"has no data": func() { h.put(h.in(SettingsFile), strings.Replace(h.good, h.m.DataDir, h.tmp, 1)) },
	} {
		damage()
		h.process.Signal(syscall.SIGHUP)
		h.wantServing("after the reload", shown)
		h.repair()
		h.process.Signal(syscall.SIGHUP)
		h.wantServing("after the repair", "")
	}
}

func TestCheck_JudgesFilesAsTheServersUser(t *testing.T) {
	proctest.Long(t)
	if os.Geteuid() != 0 {
		proctest.Missing(t, "root")
	}
	t.Setenv("TMPDIR", "/tmp") // every user may enter it
	dir := t.TempDir()
	const uid = 4711
	s := &Settings{RunDir: dir, DataDir: filepath.Join(dir, "data"), MembershipDir: defaultMembershipDir, TLSKey: filepath.Join(t.TempDir(), "key")}
	for group, want := range map[int]int{0: 1, uid: 0} {
		if err := errors.Join(os.Chmod(filepath.Dir(dir), 0o755), os.Chown(dir, uid, uid), os.WriteFile(s.TLSKey, nil, 0o640), os.Chown(s.TLSKey, 0, group)); err != nil {
			t.Fatal(err)
		}
		l := &settings.Loader{}
		s.checkOwners(l)
		if got := l.Texts(settings.Mistake); len(got) != want || want > 0 && !strings.Contains(got[0], "may not read "+s.TLSKey) {
			t.Errorf("with group %d: %q", group, got)
		}
	}
}

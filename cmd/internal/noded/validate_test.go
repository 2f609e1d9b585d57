//go:build e2e

package noded

import (
	"bytes"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/proto/identity"
)

// verdict is what --check and a start make of settings.
type verdict string

const (
	good      verdict = "good"
	tolerated verdict = "fails --check, but starts"
	rejected  verdict = "rejected"
)

// site is a directory with the certificate of node n1.
type site struct {
	t     *testing.T
	dir   string
	ca    *testbed.CA
	files identity.Files
}

func newSite(t *testing.T) *site {
	dir := t.TempDir()
	s := &site{t, dir, testbed.NewCA(t), identity.Files{Cert: dir + "/node.pem", Key: dir + "/node.key", CA: dir + "/ca.pem"}}
	testbed.WriteCertificate(t, s.files, s.ca.Issue("gulm://test/node/n1"), s.ca)
	return s
}

// write writes the settings. They get a server unless they name some.
func (s *site) write(text string) {
	if !strings.Contains(strings.ToLower(text), "servers") {
		text = "servers = [\"lk1\"]\n" + text
	}
	if err := os.WriteFile(filepath.Join(s.dir, SettingsFile), []byte(text), 0o600); err != nil {
		s.t.Fatal(err)
	}
}

// expect runs --check, and looks for texts in what it prints.
func (s *site) expect(what string, want verdict, args []string, texts ...string) string {
	s.t.Helper()
	var out bytes.Buffer
	args = append(args, "--config", s.dir, "--check")
	strict, lenient := Main(args, &out, &out), Main(append(args, "--lenient"), new(bytes.Buffer), new(bytes.Buffer))
	got := map[[2]int]verdict{{ExitOK, ExitOK}: good, {ExitConfig, ExitOK}: tolerated, {ExitConfig, ExitConfig}: rejected}[[2]int{strict, lenient}]
	if got != want || strings.Contains(out.String(), "are good") != (want == good) {
		s.t.Errorf("%s: %s, want %s:\n%s", what, got, want, &out)
	}
	for _, text := range texts {
		if !strings.Contains(out.String(), text) {
			s.t.Errorf("%s: no %q in:\n%s", what, text, &out)
		}
	}
	return out.String()
}

func TestCheck_spellings(t *testing.T) {
	s := newSite(t)
	for _, tt := range []struct {
		text string
		want verdict
		// shown is the effective value, or the remedy of a rejection.
		shown string
	}{
		{`fcntl_timeout = "30s"`, good, `fcntl_timeout = "30s"`},
		{`fcntl_timeout = 30`, rejected, `with its unit in quotes, as in "30s" or "1.5s" (line 2)`},
		{`fcntl_timeout = 2.5`, rejected, `with its unit in quotes, as in "30s" or "1.5s" (line 2)`},
		{`fcntl_timeout = 30000`, rejected, `with its unit in quotes, as in "30s" or "1.5s" (line 2)`},
		{`fcntl_timeout = 20_000_000_000`, rejected, `with its unit in quotes, as in "30s" or "1.5s" (line 2)`},
		{`fcntl_timeout = true`, rejected, `with its unit in quotes, as in "30s" or "1.5s" (line 2)`},
		{`fcntl_timeout = "30"`, rejected, `"30s"`},
		{`fcntl_timeout = "-1s"`, rejected, "above 0"},
		{`fcntl_timeout = 30s`, rejected, `:2: fcntl_timeout = 30s: `},
		{"watchdog_timeout = 0.5\nwatchdog = \"/nonexistent\"", rejected, `with its unit in quotes, as in "30s" or "1.5s" (line 2)`},
		{"watchdog_timeout = \"1ms\"\nwatchdog = \"/nonexistent\"", rejected, `"1s" to "12h"`},
		{`watchdog = false`, rejected, ":2: watchdog = false: "},
		{`watchdog = "yes"`, rejected, "is not a device"},
		{`state_dir = "state"`, rejected, "absolute path"},
		{`kernel_dlm = "false"`, good, "kernel_dlm = false"},
		{`kernel_dlm = 0`, rejected, "true or false"},
		{`kernel_dlm = ""`, rejected, "true or false"},
		{`kernel_dlm = "no"`, rejected, "true or false"},
		{`kernel_dlm = False`, rejected, "key = true"},
		{"", good, "panic_on_oops = true"},
		{`panic_on_oops = false`, good, "panic_on_oops = false"},
		{`panic_on_oops = "off"`, rejected, "true or false"},
		{`sessions_per_user = "010"`, good, "sessions_per_user = 10 "},
		{`sessions_per_user = 1e3`, rejected, "whole number"},
		{`sessions_per_user = 1_000`, good, "sessions_per_user = 1000 "},
		{`sessions_per_user = true`, rejected, "whole number"},
		{"sessions_per_user =\u00a05", rejected, ":2: sessions_per_user"},
		{`sessions_per_user = 0`, rejected, "at least 1"},
		{`LOG_level = "DEBUG"`, good, `log_level = "DEBUG"`},
		{"log_level = \"warn\"\nLog_Level = \"debug\"", rejected, ":3: Log_Level is also written as log_level on line 2"},
		{`log_level = "verbose"`, rejected, "debug, info, warn or error"},
		{`log_format = ["text"]`, rejected, ":2: log_format"},
		{`log-level = "info"`, rejected, "did you mean log_level?"},
		{`[logging]`, rejected, `unknown key "logging"`},
		{`group = "0"`, good, `group = "0"`},
		{`group = "no-such-group"`, tolerated, "only the owner"},
		{`run_dir = "run"`, rejected, "absolute path"},
		{`run_dir = "/dev/null/run"`, tolerated, "cannot be used"},
		{`run_dir = "/` + strings.Repeat("x", 100) + `"`, rejected, "shorter"},
		{`name = "n2"`, rejected, "leave cluster and name out"},
		{`servers = "lk1, lk2:7,"`, good, `servers = ["lk1:40040", "lk2:7"]`},
		{`servers = ["fe80::1%eth0", "[2001:db8::1]", "192.0.2.1"]`, good, `["[fe80::1%eth0]:40040", "[2001:db8::1]:40040", "192.0.2.1:40040"]`},
		{`servers = ["https://192.0.2.1:7/"]`, rejected, "write HOST"},
		{`servers = ["lk1:70000"]`, rejected, "has no port"},
		{`servers = ["192.0.2.256"]`, rejected, "is not a host"},
		{`servers = ["fe80::1"]`, rejected, "add the interface"},
		{`servers = [""]`, rejected, "name one or more"},
		{`servers = []`, rejected, "name one or more"},
		{"\ufeff# c\rservers = [\"lk9\"]\r", good, "lk9:40040"},
		{"[socket]\nlockspace = \"a\"", good, `lockspace = "a"`},
		{"[[socket]]\nlockspace = \"a\"\nlog_level = \"info\"", rejected, "known are lockspace owner group mode (line 4)"},
		{"[[socket]]\nlockspace = 1.10", rejected, ":3: lockspace"},
		{"[[socket]]\nlockspace = \"a\"\nowner = \"no-such-user\"", tolerated, "create it"},
		{`socket = [{lockspace = "a"}, {lockspace = "a", mode = 600}]`, rejected, "has two sockets"},
		{"a = " + strings.Repeat("[", 1<<20), rejected, "nested"},
		{strings.Repeat("a.", 1<<20) + "a = 1", rejected, "check that it is a settings file"},
		{strings.Repeat("[[socket]]\n", 2001), rejected, "check that it is a settings file"},
	} {
		s.write(tt.text)
		texts := []string{tt.shown}
		if tt.want != good {
			texts = append(texts, "gulm_noded: "+filepath.Join(s.dir, SettingsFile)+":")
		}
		s.expect(fmt.Sprintf("%.80s", tt.text), tt.want, nil, texts...)
	}
}

// TestSocket_modes: each spelling gives the socket the permissions that were meant, or fewer.
func TestSocket_modes(t *testing.T) {
	s := newSite(t)
	for _, tt := range []struct {
		want      verdict
		mode      os.FileMode
		spellings []string
	}{
		{good, 0o660, []string{`660`, `0o660`, `"0660"`, `"660"`, `"0o660"`, `0x1b0`, `0b110110000`}},
		{good, 0o600, []string{`600`, `0o600`}},
		{good, 0o620, []string{`0o620`}},
		{good, 0o400, []string{`400`}},
		{good, 0o432, []string{`"0432"`}},
		{rejected, 0, []string{`416`, `420`, `432`, `"432"`, `436`, `504`, `660.0`, `""`, `true`, `0x294`, "600\nMode = 666"}},
		{rejected, 0, []string{`0660`, `438`, `-660`, `1660`, `0x660`, `6.6`, `"rw-rw----"`, `[660]`}},
	} {
		for _, spelling := range tt.spellings {
			text := "[[socket]]\nlockspace = \"a\"\nmode = " + spelling
			s.write(text)
			if s.expect(spelling, tt.want, nil, "mode"); tt.want == rejected {
				continue
			}
			socket := read(t, text, "--development", "--cluster=c", "--name=n", "--servers=127.0.0.1").sockets()[1]
			l, err := socket.listen(s.dir, false)
			if err != nil {
				t.Fatal(err)
			}
			if info, err := os.Stat(filepath.Join(s.dir, socket.name)); err != nil || info.Mode().Perm() != tt.mode {
				t.Errorf("mode = %s: %v, %v; want %v", spelling, info, err, tt.mode)
			}
			_ = l.Close()
		}
	}
}

// TestSocket_leftByAKilledDaemon, before or after it was renamed.
func TestSocket_leftByAKilledDaemon(t *testing.T) {
	dir := t.TempDir()
	s := socket{name: nodeSocket, mode: 0o600}
	for _, left := range []string{nodeSocket, nodeSocket + newSuffix} {
		if err := syscall.Mknod(filepath.Join(dir, left), syscall.S_IFSOCK|0o600, 0); err != nil {
			t.Fatal(err)
		}
		l, err := s.listen(dir, false)
		if err != nil {
			t.Fatalf("beside %s: %v", left, err)
		}
		_ = l.Close()
	}
}

func TestCheck_blamesTheSource(t *testing.T) {
	s := newSite(t)
	s.write(`log_level = "warn"`)
	t.Setenv("GULM_LOG_LEVEL", "debug")
	s.expect("variable", good, nil, `log_level = "debug"`, "# GULM_LOG_LEVEL")
	s.expect("flag", good, []string{"--log-level=error"}, `log_level = "error"`, "# --log-level")
	for flag, bad := range map[string]string{"log-level": "loud", "fcntl-timeout": "30x", "sessions-per-user": "0", "run-dir": "run", "tls-cert": "none", "name": "n2"} {
		variable := "GULM_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
		out := s.expect(flag, rejected, []string{"--" + flag, bad}, "gulm_noded: --"+flag+": ")
		t.Setenv(variable, bad)
		out += s.expect(variable, rejected, nil, "gulm_noded: "+variable+": ")
		t.Setenv(variable, "")
		if strings.Contains(out, SettingsFile) {
			t.Errorf("%s: the file is blamed:\n%s", flag, out)
		}
	}
	s.write(`fcntl_timeout = "soon"`)
	s.expect("overridden", good, []string{"--fcntl-timeout=5s"}, "--fcntl-timeout overrides it")
	s.expect("seconds in a flag", good, []string{"--fcntl-timeout=45"}, `fcntl_timeout = "45s"`)
	t.Setenv("GULM_FCNTL_TIMEOUT", "30")
	s.expect("seconds in a variable", rejected, nil, "GULM_FCNTL_TIMEOUT: ")
}

func TestCheck_certificates(t *testing.T) {
	s := newSite(t)
	s.write("")
	run := filepath.Join(s.dir, "run")
	if out := s.expect("complete", good, []string{"--run-dir", run}, `name = "n1"`, s.files.Key); strings.Contains(out, "PRIVATE") {
		t.Errorf("the key is shown:\n%s", out)
	}
	if _, err := os.Stat(run); err == nil {
		t.Error("--check has created run_dir")
	}
	s.expect("no key, no CA", tolerated, []string{"--tls-key=none.key", "--tls-ca=none.pem"}, "none.key", "none.pem")
	s.expect("endless CA", tolerated, []string{"--tls-ca=/dev/zero"}, "too large")
	testbed.WriteCA(t, s.files.CA, testbed.NewCA(t))
	s.expect("another CA", tolerated, nil, "signed by a CA of the cluster")
	early := func(c *x509.Certificate) { c.NotBefore = time.Now().Add(24 * time.Hour) }
	testbed.WriteCertificate(t, s.files, s.ca.Issue("gulm://test/node/n1", early), s.ca)
	s.expect("not yet valid", tolerated, nil, "renew it")
}

func TestCheck_notAFile(t *testing.T) {
	s := newSite(t)
	path := filepath.Join(s.dir, SettingsFile)
	s.write("")
	if err := os.Truncate(path, 3<<30); err != nil {
		t.Fatal(err)
	}
	s.expect("3 GB", rejected, nil, path, "too large")
	_ = os.Remove(path)
	s.expect("missing", rejected, nil, path+" does not exist")
	if err := os.Symlink(pipeWith(t, nil), path); err != nil {
		t.Fatal(err)
	}
	s.expect("empty pipe", rejected, nil, path, "pipe")
}

// pipeWith returns a path as the shell's process substitution does.
func pipeWith(t *testing.T, data []byte) string {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = r.Close() })
	_, err = w.Write(data)
	if err := errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	return fmt.Sprint("/dev/fd/", r.Fd())
}

func TestCheck_leavesPipesToTheLogin(t *testing.T) {
	s := newSite(t)
	s.write("")
	var pipes []string
	for _, file := range []string{s.files.Cert, s.files.Key, s.files.CA} {
		data, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		pipes = append(pipes, pipeWith(t, data))
	}
	s.expect("pipes", good, []string{"--tls-cert", pipes[0], "--tls-key", pipes[1], "--tls-ca", pipes[2]})
	if _, err := client.TLSFiles(pipes[0], pipes[1], pipes[2]); err != nil {
		t.Error(err)
	}
}

// TestStart_withMistakes: a daemon starts without what may still arrive, and logs it.
func TestStart_withMistakes(t *testing.T) {
	f := newServers(t, 1, "n1")
	text := "[[socket]]\nlockspace = \"jobs\"\nowner = \"no-such-user\"\ngroup = \"no-such-group\"\n"
	if err := os.WriteFile(filepath.Join(f.ConfigDir(), SettingsFile), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	daemon := f.startNode("n1")
	path := filepath.Join(f.runDir("n1"), "lockspace-jobs.sock")
	f.eventually("socket", func() bool { info, err := os.Stat(path); return err == nil && info.Mode().Perm() == 0o600 })
	f.holder("a", "n1").reads(t, "held")
	for _, warning := range []string{"no-such-user", "so it gets no access"} {
		f.eventually(warning, func() bool { return strings.Contains(daemon.Log.String(), warning) })
	}
}

//go:build e2e

package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/transport"
	"lock_gulmd/server/servertest"
)

// stored is what a cluster of a release has stored, unpacked for the present binaries. testdata/releases/record.sh describes the files.
type stored struct {
	t     *testing.T
	dir   string
	level uint32
}

// unpackStored waits until no other test uses the addresses of the stored configuration.
func unpackStored(t *testing.T, of proctest.Release) *stored {
	t.Helper()
	archive := filepath.Join("testdata", "releases", of.Version+".tar.gz")
	if _, err := os.Stat(archive); err != nil {
		t.Fatalf("%v: run testdata/releases/record.sh %s", err, of.Version)
	}
	proctest.Eventually(t, func() string {
		turn, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.107.254:40040")
		if err != nil {
			return err.Error()
		}
		t.Cleanup(func() { _ = turn.Close() })
		return ""
	})
	s := &stored{t: t, dir: t.TempDir(), level: of.Level}
	if out, err := exec.CommandContext(t.Context(), proctest.Need(t, "tar"), "-xpzf", archive, "--no-same-owner", "-C", s.dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	s.write("bin/fence_pdu", pduAgent)
	s.write("broken.fs2", "")
	return s
}

func (s *stored) path(names ...string) string { return filepath.Join(s.dir, filepath.Join(names...)) }

func (s *stored) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *stored) read(name string) string {
	s.t.Helper()
	text, err := os.ReadFile(s.path(name))
	s.must(err)
	return string(text)
}

func (s *stored) write(name, text string) {
	s.t.Helper()
	s.must(os.MkdirAll(filepath.Dir(s.path(name)), 0o700))
	s.must(os.WriteFile(s.path(name), []byte(text), 0o700))
}

// start runs a lock server with the files in the directory config, and with its data and membership directories below data.
func (s *stored) start(name, config, data string) {
	s.t.Helper()
	store := servertest.ReplicaLogStoreWAL
	if name == "lk2" {
		store = servertest.ReplicaLogStoreBolt
	}
	s.must(os.MkdirAll(s.path(data, name), 0o700))
	// The membership directory knows the data directory by this path.
	cmd := exec.CommandContext(s.t.Context(), binary(s.t, "lock_gulmd"), "--config", s.path(config), "--name", name,
		"--data-dir", "/proc/self/cwd/data", "--membership-dir", s.path(data, name, "membership"), "--run-dir", s.path("run-"+name),
		"--log-store", store, "--agent-path", s.path("bin"), "--http-listen", "off")
	cmd.Dir = s.path(data, name)
	proctest.Start(s.t, cmd)
}

// run runs gulm_tool in the operator's directory, with the certificate of an admin.
func (s *stored) run(admin string, args ...string) (string, error) {
	cmd := exec.CommandContext(s.t.Context(), binary(s.t, "gulm_tool"), args...)
	cmd.Dir = s.path("operator")
	cmd.Env = append(os.Environ(), "COLUMNS=100000", "GULM_CONFIG="+cmd.Dir, "PATH="+binDir+":"+os.Getenv("PATH"),
		"GULM_TLS_CERT=admin-"+admin+".pem", "GULM_TLS_KEY=admin-"+admin+".key", "GULM_TLS_CA=ca.pem")
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// tool runs gulm_tool once. It must succeed.
func (s *stored) tool(args ...string) {
	s.t.Helper()
	if out, err := s.run("admin", args...); err != nil {
		s.t.Fatalf("gulm_tool %q: %v\n%s", args, err, out)
	}
}

// await repeats a command of gulm_tool until it succeeds and its output matches.
func (s *stored) await(pattern string, args ...string) {
	s.t.Helper()
	want := regexp.MustCompile(pattern)
	proctest.Eventually(s.t, func() string {
		if out, err := s.run("admin", args...); err != nil || !want.MatchString(out) {
			return fmt.Sprintf("gulm_tool %q: %v, want %s in\n%s", args, err, pattern, out)
		}
		return ""
	})
}

// join logs fs1 in with the release's certificate.
func (s *stored) join(ctx context.Context) *client.Lockspace {
	s.t.Helper()
	tls, err := client.TLSFiles(s.path("operator/node-fs1.pem"), s.path("operator/node-fs1.key"), s.path("operator/ca.pem"))
	s.must(err)
	node, err := client.Dial(ctx, client.Config{
		Cluster: "farm", Node: "fs1", Servers: []string{"127.0.107.1:40040"}, BootID: "second boot", Container: new(bool), TLS: tls,
	})
	s.must(err)
	s.t.Cleanup(func() { _ = node.Close() })
	space, err := node.Join(ctx, "app", client.JoinOptions{Existing: true})
	s.must(err)
	return space
}

// wantValue checks a kept value block, whose content is its name.
func (s *stored) wantValue(ctx context.Context, space *client.Lockspace, name string, status client.Status) {
	s.t.Helper()
	l, err := space.Lock(ctx, name, client.PR, client.Value)
	s.must(err)
	if value := bytes.TrimRight(l.Value(), "\x00"); string(value) != name || l.Status() != status {
		s.t.Errorf("the value block of %s is %q with status %v, want status %v", name, value, l.Status(), status)
	}
}

// wantReleased checks that the lock of fs2 is granted with a higher token, after a fence with the changed password.
func (s *stored) wantReleased(ctx context.Context, space *client.Lockspace) {
	s.t.Helper()
	before, err := strconv.ParseUint(strings.TrimSpace(s.read("token")), 10, 64)
	s.must(err)
	l, err := space.Lock(ctx, "retained", client.EX)
	s.must(err)
	if l.Token() <= before {
		s.t.Errorf("token %d follows %d", l.Token(), before)
	}
	if calls := s.read("calls"); !strings.Contains(calls, "port=fs2 passwd=tuesday action=off") {
		s.t.Errorf("the PDU got these calls:\n%s", calls)
	}
}

func (s *stored) wantRevoked() {
	s.t.Helper()
	if out, err := s.run("gone", "nodelist"); err == nil || !strings.Contains(out, "revoked") {
		s.t.Errorf("with a revoked certificate: %v\n%s", err, out)
	}
}

// TestStoredData opens what each release has stored with the present binaries.
func TestStoredData(t *testing.T) {
	proctest.Long(t)
	for _, r := range proctest.Releases(t, root) {
		t.Run(r.Version+"/log tail", func(t *testing.T) { upgradeStopped(unpackStored(t, r), "tail", "first") })
		t.Run(r.Version+"/snapshot", func(t *testing.T) { upgradeStopped(unpackStored(t, r), "snapshot", "first", "second") })
		t.Run(r.Version+"/backup", func(t *testing.T) { restoreStored(unpackStored(t, r)) })
	}
}

// upgradeStopped begins with lk1 and lk2, so a quorum needs the logs of both stores, and the level cannot wait for lk3.
func upgradeStopped(s *stored, data string, values ...string) {
	ctx, cancel := context.WithTimeout(s.t.Context(), proctest.Deadline)
	defer cancel()
	s.start("lk1", "etc/lk1", data)
	s.start("lk2", "etc/lk2", data)
	space := s.join(ctx)
	level := max(s.level, transport.OldestLevel)
	if out, err := s.run("admin", "upgrade", "status", "--json"); err != nil || !strings.Contains(out, fmt.Sprintf("\n  \"level\": %d,", level)) {
		s.t.Errorf("the master does not serve at level %d: %v\n%s", level, err, out)
	}
	s.start("lk3", "etc/lk3", data)

	for _, name := range values {
		s.wantValue(ctx, space, name, 0)
	}
	if _, err := space.TryLock(ctx, "retained", client.PR); !errors.Is(err, client.ErrTryFailed) {
		s.t.Errorf("the lock of fs2 is not retained: %v", err)
	}
	if _, err := space.TryRangeLock(ctx, "file", client.Range{Start: 19, End: 19, Kind: client.RangeRead}); !errors.Is(err, client.ErrTryFailed) {
		s.t.Errorf("the byte range of fs2 is not retained: %v", err)
	}
	s.await(`fs2 .*expired`, "nodelist")
	s.wantRevoked()
	s.must(os.Remove(s.path("broken.fs2")))
	s.wantReleased(ctx, space)

	// The operator's directory still changes the configuration and issues certificates, and the upgrade can be finished.
	s.write("operator/fence.ccs", strings.Replace(s.read("operator/fence.ccs"), "tuesday", "wednesday", 1))
	s.await("version 3", "config", "apply", ".", "--yes")
	s.tool("cert", "issue", "admin/later")
	if out, err := s.run("later", "nodelist"); err != nil {
		s.t.Errorf("with a new certificate: %v\n%s", err, out)
	}
	if level < servertest.CodecNewest {
		s.await("", "upgrade", "finish", "--yes")
	}
	s.await(fmt.Sprintf(`(?m)^  "level": %d`, servertest.CodecNewest), "upgrade", "status", "--json")
}

// restoreStored follows the manual's restore from a backup. It installs the lock servers from the bundles, if the release has them.
func restoreStored(s *stored) {
	ctx, cancel := context.WithTimeout(s.t.Context(), proctest.Deadline)
	defer cancel()
	s.tool("state", "check", "../farm.state")
	config := map[string]string{}
	for _, name := range []string{"lk1", "lk2", "lk3"} {
		config[name] = s.install(name)
	}
	restore := []string{"recover", "--from-file", "../farm.state"}
	if s.level == 1 { // neither the backup nor the directory knows the version of the configuration
		restore = append(restore, "--use", "directory")
	}
	s.tool(append(restore, "--prepare")...)

	s.start("lk1", config["lk1"], "empty")
	s.await("", append(restore, "--off", "lk1,lk2,lk3")...)
	s.start("lk2", config["lk2"], "empty")
	s.start("lk3", config["lk3"], "empty")
	s.await(`fs2 .*expired`, "nodelist")
	s.await(`(?s)retained.*fs2`, "locks")
	s.wantRevoked()

	s.must(os.Remove(s.path("broken.fs2")))
	space := s.join(ctx)
	s.wantReleased(ctx, space)
	s.wantValue(ctx, space, "second", client.ValueNotValid)
}

// install returns the configuration directory of a reinstalled lock server, which must not bootstrap a cluster.
func (s *stored) install(name string) (config string) {
	s.t.Helper()
	config = filepath.Join("etc", name)
	if _, err := os.Stat(s.path("operator", name+".bundle")); err == nil {
		image := filepath.Join("image", name)
		s.write(image+"/etc/passwd", fmt.Sprintf("gulm:x:%d:%d::/:\n", os.Getuid(), os.Getgid()))
		s.write(image+"/etc/group", fmt.Sprintf("gulm:x:%d:\n", os.Getgid()))
		s.tool("join", name+".bundle", "--name", name, "--root", s.path(image), "--no-services")
		config = image + "/etc/gulm"
	}
	s.write(config+"/bootstrapped", "")
	return config
}

//go:build e2e

package main

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/internal/testbed/tooltest"
	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/proto/gulmerr"
)

// Secrets are sealed with random numbers, and servers listen on any ports.
var (
	sealedText = regexp.MustCompile(`sealed:[A-Za-z0-9_-]+`)
	portText   = regexp.MustCompile(`core_port = [0-9]+`)
)

// configGolden is golden for output with sealed secrets.
func configGolden(t *testing.T, c *tooltest.Cluster, name string, code int, r tooltest.Result) {
	t.Helper()
	for _, text := range []*string{&r.Stdout, &r.Stderr} {
		*text = sealedText.ReplaceAllString(*text, "sealed:...")
		*text = portText.ReplaceAllString(*text, "core_port = PORT")
	}
	golden(t, c, "config/"+name, code, r)
}

// replaceIn changes a file of a folder.
func replaceIn(t *testing.T, dir, file, old, text string) {
	t.Helper()
	path := filepath.Join(dir, file)
	data, err := os.ReadFile(path)
	if err != nil || !strings.Contains(string(data), old) {
		t.Fatalf("%v: %q is not in %s", err, old, data)
	}
	if err := os.WriteFile(path, []byte(strings.Replace(string(data), old, text, 1)), 0o600); err != nil {
		t.Fatal(err)
	}
}

var (
	configNames = []string{ccs.ClusterFile, ccs.NodesFile, ccs.FenceFile}
	versionNote = regexp.MustCompile(`\n# version [0-9]+ of the cluster's configuration\s*$`)
)

// TestConfig is a day of work with the configuration: pull it, edit, compare, apply, undo.
func TestConfig(t *testing.T) {
	c := tooltest.Start(t, 3, nil)
	dir := shortFolder(t)
	configGolden(t, c, "pull.txt", 0, on(c, "config", "pull", dir))
	configGolden(t, c, "same.txt", 0, on(c, "config", "diff", dir))
	for _, file := range configNames {
		if info, err := os.Stat(filepath.Join(dir, file)); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%v, %v", info, err)
		}
	}

	replaceIn(t, dir, "fence.ccs", "} }", `} pdu { agent = "fence_apc" ip = "192.0.2.1" passwd = "geheim" } }`)
	replaceIn(t, dir, "nodes.ccs", "127.0.0.21", "127.0.0.22")
	replaceIn(t, dir, "cluster.ccs", "lock_gulm {", "lock_gulm { heartbeat_rate = 3.0")
	configGolden(t, c, "diff.txt", 0, on(c, "config", "diff", dir))
	configGolden(t, c, "diff.json", 0, on(c, "config", "diff", dir, "--json"))
	configGolden(t, c, "not_confirmed.txt", 1, typing(c, "no\n", "config", "apply", dir))
	configGolden(t, c, "applied.txt", 0, typing(c, "yes\n", "config", "apply", dir, "-m", "new switch"))
	configGolden(t, c, "again.txt", 0, on(c, "config", "apply", dir)) // the files name version 2 now
	if files := c.Servers[0].PresentFiles(); strings.Contains(files, "geheim") || strings.Contains(files, "# version") {
		t.Errorf("the cluster has\n%s", files)
	}
	if text, err := os.ReadFile(filepath.Join(dir, ccs.FenceFile)); strings.Contains(string(text), "geheim") || !sealedText.Match(text) {
		t.Errorf("the pulled directory has\n%s%v", text, err)
	}

	replaceIn(t, dir, "nodes.ccs", "nodes {", "nodes { # all of them")
	configGolden(t, c, "comment.txt", 0, on(c, "config", "apply", dir))

	other := "OTHER"
	configGolden(t, c, "pull.json", 0, on(c, "config", "pull", other, "--json"))
	replaceIn(t, other, "fence.ccs", "192.0.2.1", "192.0.2.2") // beside the sealed password
	configGolden(t, c, "applied.json", 0, on(c, "config", "apply", other, "--yes", "--json"))
	configGolden(t, c, "outdated.txt", gulmerr.ExitRefused, on(c, "config", "apply", dir))
	configGolden(t, c, "outdated_diff.txt", 0, on(c, "config", "diff", dir))
	configGolden(t, c, "pull_other.txt", 1, on(c, "config", "pull", dir))

	configGolden(t, c, "rollback.txt", 0, typing(c, "yes\n", "config", "rollback", "2"))
	configGolden(t, c, "history.txt", 0, on(c, "config", "history"))
	configGolden(t, c, "history.json", 0, on(c, "config", "history", "--json"))
	configGolden(t, c, "show.txt", 0, on(c, "config", "show"))
	configGolden(t, c, "show.json", 0, on(c, "config", "show", "1", "--json"))
	configGolden(t, c, "not_kept.txt", gulmerr.ExitRefused, on(c, "config", "show", "77"))
}

// hookedReader calls hook before each read.
type hookedReader struct {
	io.Reader
	hook func()
}

func (r hookedReader) Read(p []byte) (int, error) {
	r.hook()
	return r.Reader.Read(p)
}

func TestConfigApply_KeepsEditsDuringTheConfirmation(t *testing.T) {
	c := tooltest.Start(t, 3, nil)
	dir := shortFolder(t)
	on(c, "config", "pull", dir)
	replaceIn(t, dir, ccs.ClusterFile, "lock_gulm {", "lock_gulm { heartbeat_rate = 3.0")
	stdin := hookedReader{strings.NewReader("yes\n"), func() { replaceIn(t, dir, ccs.NodesFile, "nodes {", "nodes { # late\n") }}
	var out strings.Builder
	code := Main([]string{"--config", c.Dir, "config", "apply", dir}, stdin, &out, &out)
	if kept, err := os.ReadFile(filepath.Join(dir, ccs.NodesFile+".before-2")); code != 0 || !strings.Contains(string(kept), "# late") {
		t.Errorf("exit status %d, %v: %s", code, err, &out)
	}
}

func TestConfigApply_EncryptsARetypedPassword(t *testing.T) {
	c := tooltest.Start(t, 3, nil)
	dir := shortFolder(t)
	on(c, "config", "pull", dir)
	old, plain := "} }", `} pdu { agent = "fence_apc" ip = "192.0.2.1" passwd = "geheim" } } # kept`
	for range 2 {
		replaceIn(t, dir, ccs.FenceFile, old, plain)
		r := on(c, "config", "apply", dir, "--yes")
		files := filesIn(t, dir)
		text := files[ccs.FenceFile]
		if r.Code != 0 || len(files) != len(configNames) || strings.Contains(text, "geheim") || !strings.Contains(text, "# kept\n# version 2 ") {
			t.Fatalf("%+v: the directory has %q", r, files)
		}
		old, plain = sealedText.FindString(text), "geheim"
	}
}

// TestConfig_refused: refused changes are named with their reasons, and nothing is applied.
func TestConfig_refused(t *testing.T) {
	c := tooltest.Start(t, 3, nil)
	dir := shortFolder(t)
	on(c, "config", "pull", dir)
	replaceIn(t, dir, "cluster.ccs", "farm7", "farm8")
	replaceIn(t, dir, "nodes.ccs", "127.0.0.21", "127.0.0.22")
	configGolden(t, c, "refused.txt", gulmerr.ExitRefused, on(c, "config", "apply", dir, "--yes"))
	configGolden(t, c, "refused.json", gulmerr.ExitRefused, on(c, "config", "apply", dir, "--yes", "--json"))

	replaceIn(t, dir, "nodes.ccs", "127.0.0.22", "no address")
	configGolden(t, c, "faults.txt", gulmerr.ExitUsage, on(c, "config", "apply", dir, "--yes"))
	configGolden(t, c, "pull_faults.txt", 0, typing(c, "yes\n", "config", "pull", dir))

	replaceIn(t, dir, "nodes.ccs", "# version 1 ", "# version 3 ")
	configGolden(t, c, "mixture.txt", gulmerr.ExitUsage, on(c, "config", "diff", dir))
	configGolden(t, c, "no_folder.txt", gulmerr.ExitUsage, on(c, "config", "diff", filepath.Join(dir, "none")))

	// Without the version the files count for the present one, whichever that is.
	for _, file := range configNames {
		data, err := os.ReadFile(filepath.Join(dir, file))
		if err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(dir, file)
		if err := errors.Join(os.WriteFile(path, versionNote.ReplaceAll(data, nil), 0o600), os.Chmod(path, 0o640)); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Chmod(filepath.Join(dir, "cluster.ccs"), 0o644); err != nil {
		t.Fatal(err)
	}
	replaceIn(t, dir, "nodes.ccs", "127.0.0.21", "127.0.0.23")
	if r := on(c, "config", "apply", dir, "--yes"); r.Code != 0 {
		t.Errorf("%+v", r)
	}
	if r := on(c, "config", "pull", dir, "--yes"); r.Code != 0 {
		t.Errorf("%+v", r)
	}
	if info, err := os.Stat(filepath.Join(dir, "nodes.ccs")); err != nil || info.Mode().Perm() != 0o640 {
		t.Errorf("%v, %v", info, err) // the group may read it as before
	}
	if info, err := os.Stat(filepath.Join(dir, "cluster.ccs")); err != nil || info.Mode().Perm() != 0o644 {
		t.Errorf("the lock server could no longer read root's cluster.ccs: %v, %v", info, err)
	}
}

// TestConfig_unsure: without an answer the outcome is unknown, and the history tells it.
func TestConfig_unsure(t *testing.T) {
	t.Parallel()
	c := tooltest.Start(t, 1, nil)
	calls := 0
	c.Servers[0].Set(func(s *tooltest.Script) {
		s.Before = func(method string, s *tooltest.Script) {
			if method == "Configure" {
				calls++
				s.Hangs = calls == 2
			}
		}
	})
	r := on(c, "node", "remove", "fs01", "--yes", "--timeout", runsOut)
	if r.Code != gulmerr.ExitNoQuorum || !strings.Contains(flat(r.Stderr), "it is unknown whether it took effect: gulm_tool config history shows it") {
		t.Errorf("%+v", r)
	}
}

// TestStatus_olderFiles: the lock servers are those of the cluster, also if the files on this machine name
// others.
func TestStatus_olderFiles(t *testing.T) {
	c := tooltest.Start(t, 3, nil)
	replaceIn(t, c.Dir, "cluster.ccs", `"lk2", "lk3"`, `"old2", "old3"`)
	replaceIn(t, c.Dir, "nodes.ccs", "lk2 {", "old2 {")
	replaceIn(t, c.Dir, "nodes.ccs", "lk3 {", "old3 {")
	r := on(c, "status")
	if r.Code != 0 || strings.Contains(r.Stdout, "old") || strings.Count(r.Stdout, "standby") != 2 || !strings.Contains(r.Stderr, "gulm_tool config pull") {
		t.Errorf("%+v", r)
	}

	// A server that is to move answers where it is until it is restarted.
	c = tooltest.Start(t, 3, nil)
	c.Servers[0].Set(func(s *tooltest.Script) { s.Status.Servers[1].Address = "127.0.0.1:9" })
	if r := on(c, "status"); r.Code != 0 || r.Stderr != "" {
		t.Errorf("%+v", r)
	}
}

func TestNode(t *testing.T) {
	c := tooltest.Start(t, 3, nil)
	edits := func(name string, code int, args ...string) {
		t.Helper()
		golden(t, c, "node/"+name, code, on(c, append([]string{"node"}, args...)...))
	}
	golden(t, c, "node/added.txt", 0, typing(c, "yes\n", "node", "add", "fs02", "127.0.0.22", "--fence", "people", "note=cellar", "--fence", "people"))
	edits("added.json", 0, "add", "--yes", "--json", "fs03", "::1", "--fence=people")
	edits("again.json", 0, "add", "--json", "fs03", "::1", "--fence=people")
	edits("exists.txt", gulmerr.ExitUsage, "add", "fs02", "127.0.0.29", "--fence", "people")
	edits("no_fence.txt", gulmerr.ExitUsage, "add", "fs09", "127.0.0.29")
	edits("no_device.txt", gulmerr.ExitUsage, "add", "fs09", "127.0.0.29", "--fence", "peopel", "port=7")
	edits("renamed.txt", 0, "rename", "fs03", "web1", "--yes", "-m", "moved to the web team")
	edits("removed.txt", 0, "remove", "fs02", "web1", "--yes")
	edits("forgotten.txt", 0, "forget", "web-17", "--yes")
	edits("unknown.txt", gulmerr.ExitUsage, "remove", "fs10")
	edits("server.txt", gulmerr.ExitUsage, "remove", "lk1")
	golden(t, c, "node/history.txt", 0, on(c, "config", "history"))
	for _, args := range [][]string{
		{"add", "fs02"},
		{"add", "fs02", "fs03"},
		{"add", "10.0.0.1", "fs02"},
		{"add", "fs02", "10.0.0.1", "10.0.0.2"},
		{"add", "fs02", "10.0.0.1", "passwd=geheim"},
		{"add", "--fence", "people", "fs02", "10.0.0.1"},
		{"rename", "fs01"},
		{"remove"},
	} {
		if r := on(c, append([]string{"node"}, args...)...); r.Code != gulmerr.ExitUsage || !strings.Contains(r.Stderr, "--help ") || strings.Contains(r.Stderr, "geheim") {
			t.Errorf("%q: %+v", args, r)
		}
	}
}

// TestNode_password: a password need not be in the command line, which other users see.
func TestNode_password(t *testing.T) {
	c := tooltest.Start(t, 3, nil)
	if r := typing(c, "geheim\nyes\n", "node", "add", "fs04", "127.0.0.24", "--fence", "people", "passwd=-"); r.Code != 0 ||
		!strings.Contains(r.Stderr, "passwd of people for fs04: ") || strings.Contains(r.Stdout+r.Stderr, "geheim") {
		t.Errorf("a password from standard input: %+v", r)
	} else if files := on(c, "config", "show"); !strings.Contains(files.Stdout, "passwd = \"sealed:") && !strings.Contains(files.Stdout, "geheim") {
		t.Errorf("the password is missing:\n%s", files.Stdout)
	}
	if r := typing(c, "", "node", "add", "fs05", "127.0.0.25", "--fence", "people", "passwd=-"); r.Code != gulmerr.ExitUsage || !strings.Contains(r.Stderr, "no passwd was entered") {
		t.Errorf("without a password: %+v", r)
	}
}

func TestServerList(t *testing.T) {
	c := tooltest.Start(t, 3, nil)
	edits := func(name string, code int, args ...string) {
		t.Helper()
		golden(t, c, "server/"+name, code, on(c, append([]string{"server"}, args...)...))
	}
	edits("one_added.txt", 0, "add", "lk4", "127.0.0.14", "--fence", "people", "--yes")
	edits("node_added.txt", 0, "add", "fs01", "--yes")
	edits("six.txt", gulmerr.ExitUsage, "add", "lk6", "127.0.0.16", "--fence", "people")
	edits("no_address.txt", gulmerr.ExitUsage, "add", "lk6")
	edits("other_address.txt", gulmerr.ExitUsage, "add", "lk4", "127.0.0.15")
	edits("moved.txt", 0, "move", "lk4", "127.0.0.44", "--yes")
	edits("removed.txt", 0, "remove", "lk4", "fs01", "--yes")
	edits("two.txt", gulmerr.ExitUsage, "remove", "lk3")
	edits("no_server.txt", gulmerr.ExitUsage, "remove", "fs01")
	if r := on(c, "server", "move", "lk1", "127.0.0.1:7"); r.Code != gulmerr.ExitUsage || !strings.Contains(r.Stderr, "ports are changed with") {
		t.Errorf("%+v", r)
	}
	if got := tool.Operator(); !strings.Contains(strings.Join(c.Servers[0].Requests(), "\n"), got) {
		t.Errorf("no request has the operator %s", got)
	}
}

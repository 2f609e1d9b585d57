package main

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"unicode/utf8"

	"github.com/rogpeppe/go-internal/testscript"

	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/internal/lockserver"
	"lock_gulmd/cmd/internal/noded"
	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/cmd/internal/testbed/tooltest"
	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/cmd/internal/version"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/fence"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// TestMain lets tests start a real lock_gulmd from this test binary.
func TestMain(m *testing.M) {
	proctest.EndAtOnce()
	fence.Supervise()
	actForDevHost()
	for _, name := range []string{"GULM_CONFIG", tool.EnvSocket, tool.EnvCert, tool.EnvKey, tool.EnvCA} {
		os.Unsetenv(name)
	}
	testbed.SetParallel(10)
	testscript.Main(everyTest{m}, map[string]func(){
		"lock_gulmd": func() { os.Exit(lockserver.Main(os.Args[1:], os.Stdout, os.Stderr)) },
		"gulm_noded": func() { os.Exit(noded.Main(os.Args[1:], os.Stdout, os.Stderr)) },
	})
}

// texts has the commands whose text a golden file has, since the beginning of the tests.
var texts sync.Map

// everyTest are all tests. They fail if there is a command without golden text.
type everyTest struct{ *testing.M }

func (all everyTest) Run() int {
	debug.SetGCPercent(400) // each run of the tool builds all commands and connections again
	code := all.M.Run()
	if !proctest.EndToEnd { // some commands have only tests with the tag
		return code
	}
	for _, name := range []string{"test.run", "test.skip", "test.list", "test.fuzz"} {
		if flag.Lookup(name).Value.String() != "" {
			return code
		}
	}
	for _, cmd := range commands(rootCommand(&tool.Env{})) {
		name := strings.TrimPrefix(cmd.CommandPath(), "gulm_tool ")
		// TestVersion knows the whole text of that command.
		if _, found := texts.Load(name); !found && isLeaf(cmd) && name != "version" && !slices.Contains(withoutJSON, name) {
			fmt.Printf("FAIL: no golden file has the text of %q\n", name)
			code = 1
		}
	}
	return code
}

// run runs gulm_tool in this process.
func run(args ...string) tooltest.Result { return tooltest.Run(Main, "", args...) }

// on runs gulm_tool with the configuration of a cluster.
func on(c *tooltest.Cluster, args ...string) tooltest.Result {
	return run(append([]string{"--config", c.Dir}, args...)...)
}

// unfolded gives the output of a test lines of any length, so that phrases are found.
func unfolded(t testing.TB) { t.Setenv("COLUMNS", "100000") }

// flat puts a text on one line. It is for parallel tests, which cannot call unfolded.
func flat(text string) string { return strings.Join(strings.Fields(text), " ") }

// runsOut is the --timeout of a command that must get some answers before its time is up, even if the host stalls.
const runsOut = "4s"

// shortFolder returns an empty folder whose name has the same length in each run, since lines are folded.
func shortFolder(t *testing.T) string {
	t.Helper()
	t.Chdir(t.TempDir())
	if err := os.Mkdir("DIR", 0o700); err != nil {
		t.Fatal(err)
	}
	return "DIR"
}

var tableHeading = regexp.MustCompile(`^ *[A-Z]+  [A-Z ]+\n`)

// golden checks the exit code and everything that was written.
func golden(t *testing.T, c *tooltest.Cluster, name string, code int, r tooltest.Result) {
	t.Helper()
	if r.Code != code {
		t.Errorf("exit code %d, want %d: %s", r.Code, code, r.Stderr)
	}
	text := r.Stdout
	if r.Stderr != "" {
		text += "-- stderr --\n" + r.Stderr
	}
	text = c.Stable(text)
	if strings.HasSuffix(name, ".json") {
		checkSchema(t, r)
	}
	inTable := false // rows are never wrapped
	for line := range strings.Lines(text) {
		if _, after, asked := strings.Cut(line, " to confirm: "); asked {
			line = after // on a terminal, the answer ends the line
		}
		inTable = inTable && strings.Contains(strings.TrimSpace(line), "  ") || tableHeading.MatchString(line)
		long := !inTable && utf8.RuneCountInString(strings.TrimSuffix(line, "\n")) > 80
		if long && strings.HasSuffix(name, ".txt") && name != "config/show.txt" { // that has the files as they are
			t.Errorf("%s: more than 80 columns: %s", name, line)
		}
	}
	if cmd, _, err := rootCommand(&tool.Env{}).Find(r.Args); err == nil && strings.HasSuffix(name, ".txt") {
		texts.Store(strings.TrimPrefix(cmd.CommandPath(), "gulm_tool "), true)
	}
	tooltest.Golden(t, name, text)
}

func TestUsage(t *testing.T) {
	c := tooltest.Start(t, 1, nil)
	for _, args := range [][]string{
		{},
		{"bogus"},
		{"statsu"},
		{"--bogus"},
		{"status", "lk1", "lk2"},
		{"status", "--bogus"},
		{"status", "--timeout", "0s"},
		{"status", "--timeout", "soon"},
		{"status", "--tls-cert", "x.pem"},
		{"status", "lk1:notaport"},
		{"status", "lk1:0"},
		{"status", ""},
		{"nodelist", "a", "b"},
		{"nodeinfo"},
		{"nodeinfo", "a", "b"},
		{"locks", "name", "extra"},
		{"locks", ""},
		{"locks", "name", "--prefix", "n"},
		{"locks", "name", "--file", "f"},
		{"locks", "--limit", "-1"},
		{"shutdown"},
		{"shutdown", "lk1", "lk2"},
		{"expire"},
		{"expire", "fs01"},
		{"expire", "fs01", "--reason", " "},
		{"expire", "fs01", "fs02", "--reason", "x"},
		{"forceexpire", "fs01"},
		{"ack"},
		{"ack", "a", "b"},
		{"version", "extra"},
	} {
		r := on(c, args...)
		if r.Code != gulmerr.ExitUsage || !strings.Contains(r.Stderr, "--help ") || r.Stdout != "" {
			t.Errorf("%q: exit code %d, stdout %q, stderr:\n%s", args, r.Code, r.Stdout, r.Stderr)
		}
	}
	if got := c.Servers[0].Requests(); len(got) > 0 {
		t.Errorf("wrong command lines changed something: %q", got)
	}
	for line, want := range map[string]string{
		"statsu":             `unknown command "statsu"; did you mean "status"?`,
		"fence shwo":         `unknown command "shwo"; did you mean "show"?`,
		"fence":              "missing subcommand: list, pause, rehearse, resume, show",
		"status --jsn":       `unknown option --jsn; did you mean "--json"?`,
		"run --mod EX -- ls": `unknown option --mod; did you mean "--mode"?`,
		"locks -x":           "unknown option -x",
		"nodeinfo":           "missing argument",
		"shutdown lk1 lk2":   `unexpected argument "lk2"`,
	} {
		r := run(strings.Fields(line)...)
		if !strings.HasPrefix(r.Stderr, "gulm_tool: "+want+"\nwhat to do: ") || strings.Count(r.Stderr, "\n") != 2 {
			t.Errorf("%s: want %s and a remedy:\n%s", line, want, r.Stderr)
		}
	}
}

func TestHelp(t *testing.T) {
	for _, args := range [][]string{{"--help"}, {"-h"}, {"help"}, {"status", "--help"}} {
		r := run(args...)
		if r.Code != 0 || !strings.Contains(r.Stdout, "Exit status:") || r.Stderr != "" {
			t.Errorf("%q: exit code %d, stdout:\n%s\nstderr:\n%s", args, r.Code, r.Stdout, r.Stderr)
		}
	}
	for _, cmd := range commands(rootCommand(&tool.Env{}))[1:] {
		if cmd.Parent().HasParent() {
			continue
		}
		if r := run(cmd.Name(), "-h"); r.Code != 0 || !strings.Contains(r.Stdout, "gulm_tool "+cmd.Use) || cmd.Long == "" {
			t.Errorf("%s: exit code %d, help:\n%s", cmd.Name(), r.Code, r.Stdout)
		}
	}
}

func TestVersion(t *testing.T) {
	want := "gulm_tool " + version.String() + "\n"
	for _, args := range [][]string{{"version"}, {"-V"}, {"--version"}} {
		if r := run(args...); r.Code != 0 || r.Stdout != want || r.Stderr != "" {
			t.Errorf("%q: %+v", args, r)
		}
	}
	if r := run("version", "--json"); r.Code != 0 || !strings.Contains(r.Stdout, `"version"`) {
		t.Errorf("%+v", r)
	}
}

func TestConfiguration(t *testing.T) {
	unfolded(t)
	c := tooltest.Start(t, 3, nil)
	empty := t.TempDir()
	first := c.Servers[0].Address

	t.Run("none", func(t *testing.T) {
		r := run("--config", empty, "status")
		if r.Code != gulmerr.ExitUsage || !strings.Contains(r.Stderr, "no cluster configuration found") || !strings.Contains(r.Stderr, "--server HOST") {
			t.Errorf("%+v", r)
		}
	})
	t.Run("one server is enough", func(t *testing.T) {
		for _, args := range [][]string{
			{"status", first},
			{"status", "--server", first},
			{"status", strings.Replace(first, "127.0.0.1", "localhost", 1)},
			{"status", c.Servers[2].Address},
		} {
			r := run(args...)
			if r.Code != 0 || strings.Count(r.Stdout, "standby") != 2 || strings.Count(r.Stdout, "lk1 ") < 1 {
				t.Errorf("%q: %+v", args, r)
			}
		}
	})
	t.Run("a faulty file does not keep from asking", func(t *testing.T) {
		if err := os.WriteFile(empty+"/cluster.ccs", []byte("cluster {"), 0o600); err != nil {
			t.Fatal(err)
		}
		t.Setenv("GULM_CONFIG", empty)
		if r := run("status"); r.Code != gulmerr.ExitUsage || !strings.Contains(r.Stderr, "correct the files") {
			t.Errorf("without HOST: %+v", r)
		}
		if r := run("status", first); r.Code != 0 || !strings.Contains(r.Stderr, "continuing without") {
			t.Errorf("with HOST: %+v", r)
		}
	})
	t.Run("names of servers", func(t *testing.T) {
		for _, host := range []string{"lk2", c.Servers[1].Address} {
			if r := on(c, "shutdown", host); r.Code != 0 || r.Stdout != "lk2 has logged out and is stopping\n" {
				t.Errorf("%s: %+v", host, r)
			}
		}
		r := on(c, "shutdown", "lk9")
		if r.Code != gulmerr.ExitUsage || !strings.Contains(r.Stderr, `"lk9" is not a lock server of the configuration; did you mean "lk1"?`) {
			t.Errorf("lk9: %+v", r)
		}
	})
	t.Run("another cluster", func(t *testing.T) {
		c.Servers[0].Set(func(s *tooltest.Script) { s.Status.Cluster = "other" })
		if r := on(c, "locks"); r.Code != gulmerr.ExitUsage || !strings.Contains(r.Stderr, `belongs to cluster "other", not "farm7"`) {
			t.Errorf("%+v", r)
		}
	})
}

func TestPlainTextStaysOnThisMachine(t *testing.T) {
	unfolded(t)
	t.Setenv(tool.EnvSocket, "no.sock") // so that no certificate of this machine is found
	for _, host := range []string{"192.0.2.1", "192.0.2.1:40040", "[2001:db8::1]:40040", "2001:db8::1", "lk1.example"} {
		for _, args := range [][]string{{"status", host}, {"locks", "--server", host}, {"shutdown", host}} {
			r := run(args...)
			if r.Code != gulmerr.ExitUsage || !strings.Contains(r.Stderr, "unencrypted connections are allowed to loopback addresses only") ||
				!strings.Contains(r.Stderr, "what to do: give --tls-cert") {
				t.Errorf("%q: %+v", args, r)
			}
		}
	}
	// What a server says does not make us ask other machines either.
	c := tooltest.Start(t, 1, nil)
	c.Servers[0].Set(func(s *tooltest.Script) {
		s.Status.Servers[0].Address = "192.0.2.1:40040"
		s.Status.Servers[0].Name = "lk9"
	})
	if r := run("status", c.Servers[0].Address); !strings.Contains(r.Stdout, "192.0.2.1:40040 is on another machine") {
		t.Errorf("%+v", r)
	}
}

// onDevHost is in the environment of all processes on a devHost, except the fence agent.
const onDevHost = "TEST_ON_DEV_HOST"

// actForDevHost turns this test binary into gulm_tool if a devHost has started it.
func actForDevHost() {
	if os.Getenv(onDevHost) != "" || filepath.Base(os.Args[0]) == localcluster.AgentBinary {
		main()
	}
}

func someEvents() []*gulmv1.EventsReply {
	return []*gulmv1.EventsReply{
		{Events: []*gulmv1.ClusterEvent{
			{Index: 1100, StampMs: 1_790_000_000_000, Kind: "node_expired", Description: "node fs01 expired: silent for 6 s", Node: "fs01", Incarnation: 3, Text: "silent for 6 s"},
			{Index: 1100, StampMs: 1_790_000_000_000, Kind: "journal_dirty", Description: "journal 1 of node fs01 in gfs must be replayed", Node: "fs01", Incarnation: 3, Lockspace: "gfs", Jid: 1},
		}},
		{Events: []*gulmv1.ClusterEvent{
			{Index: 1103, StampMs: 1_790_000_004_000, Kind: "node_fenced", Description: "node fs01 fenced by power/<apc>", Node: "fs01", Incarnation: 1<<53 + 1, By: "power/<apc>"},
		}},
	}
}

package main

import (
	"os"
	"slices"
	"strings"
	"testing"

	"lock_gulmd/cmd/internal/testbed/tooltest"
	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/cmd/internal/version"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// start runs a cluster with one pending fence, for the operator alice.
func start(t *testing.T) (c *tooltest.Cluster, operator string) {
	t.Helper()
	for _, name := range []string{"GULM_CONFIG", "SUDO_USER", tool.EnvCert, tool.EnvKey, tool.EnvCA} {
		t.Setenv(name, "")
	}
	t.Setenv("USER", "alice")
	host, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	c = tooltest.Start(t, 3, nil)
	c.Expire("fs01")
	return c, "alice@" + host
}

func run(c *tooltest.Cluster, stdin string, args ...string) tooltest.Result {
	return tooltest.Run(Main, stdin, append([]string{"--config", c.Dir}, args...)...)
}

func TestConfirmed(t *testing.T) {
	for _, typed := range []string{"fs01\n", "  fs01 \r\n", "fs01"} {
		c, operator := start(t)
		r := run(c, typed, "fs01")
		if r.Code != 0 || r.Stderr != "" {
			t.Errorf("%q: %+v", typed, r)
		}
		want := []string{`AcknowledgeFence node:"fs01" operator:"` + operator + `" incarnation:3`}
		if got := c.Servers[0].Requests(); !slices.Equal(got, want) {
			t.Errorf("%q: requests %q, want %q", typed, got, want)
		}
		if typed == "fs01\n" {
			tooltest.Golden(t, "confirmed.txt", strings.ReplaceAll(r.Stdout, operator, "OPERATOR"))
		}
	}
}

func TestNotConfirmed(t *testing.T) {
	for _, typed := range []string{"", "\n", "yes\n", "fs02\n", "FS01\n", "fs01 fs02\n", strings.Repeat("x", 10_000), "\x1b[2Jfs01\n"} {
		c, _ := start(t)
		r := run(c, typed, "fs01")
		if r.Code != gulmerr.ExitFailed || !strings.Contains(r.Stderr, "not confirmed") || strings.Contains(r.Stderr, "\x1b") {
			t.Errorf("%.20q: %+v", typed, r)
		}
		for _, s := range c.Servers {
			if got := s.Requests(); len(got) > 0 {
				t.Errorf("%.20q: %s got %q", typed, s.Name, got)
			}
		}
	}
}

func TestSure(t *testing.T) {
	c, operator := start(t)
	t.Setenv("SUDO_USER", "bob")
	if r := run(c, "", "--yes", "fs01"); r.Code != 0 || strings.Contains(r.Stdout, "Type the node's name") {
		t.Errorf("%+v", r)
	}
	want := []string{`AcknowledgeFence node:"fs01" operator:"` + strings.Replace(operator, "alice", "bob", 1) + `" incarnation:3`}
	if got := c.Servers[0].Requests(); !slices.Equal(got, want) {
		t.Errorf("requests %q, want %q", got, want)
	}
}

// TestOldFlags: the command lines of GFS 6.0 work.
func TestOldFlags(t *testing.T) {
	for _, args := range [][]string{{"-O", "-n", "fs01"}, {"-O", "-s", "127.0.0.21"}, {"-n", "fs01"}, {"-s127.0.0.21"}} {
		c, _ := start(t)
		if r := run(c, "fs01\n", args...); r.Code != 0 || len(c.Servers[0].Requests()) != 1 {
			t.Errorf("%q: %+v", args, r)
		}
	}
	c, _ := start(t)
	for _, args := range [][]string{{}, {"-n", "fs01", "fs02"}, {"-s", "127.0.0.1"}} { // all servers have that address
		if r := run(c, "", args...); r.Code == 0 || len(c.Servers[0].Requests()) > 0 {
			t.Errorf("%q: %+v", args, r)
		}
	}
}

func TestJSON(t *testing.T) {
	c, operator := start(t)
	r := run(c, "fs01\n", "--json", "fs01")
	want := "{\n  \"node\": \"fs01\",\n  \"incarnation\": 3,\n  \"operator\": \"" + operator + "\",\n  \"acknowledged\": true\n}\n"
	if r.Code != 0 || r.Stdout != want || !strings.Contains(r.Stderr, "Type the node's name") {
		t.Errorf("%+v", r)
	}
}

func TestNothingPending(t *testing.T) {
	t.Setenv("COLUMNS", "100000") // phrases are looked for, which folded lines would part
	c, _ := start(t)
	for _, s := range c.Servers {
		s.Set(func(s *tooltest.Script) {
			n := s.Status.Nodes[3]
			n.Locks = 0
			n.State, n.Fence = gulmv1.NodeState_NODE_STATE_FENCED, &gulmv1.Fence{
				Node: "fs01", State: gulmv1.FenceState_FENCE_STATE_SUCCEEDED, By: "power/rackpdu", SettledMs: 1_790_000_200_000,
			}
		})
	}
	for node, want := range map[string]string{
		"fs01": "it is fenced (latest fence: succeeded by power/rackpdu at 2026-09-21T14:16:40Z)",
		"lk2":  "no fence of node lk2 is pending: it is logged out",
		"fs09": `no node "fs09"`,
		"FS01": `no node "FS01"`,
	} {
		for _, args := range [][]string{{node}, {"--yes", node}} {
			r := run(c, node+"\n", args...)
			if r.Code != gulmerr.ExitNotFound || !strings.Contains(r.Stderr, want) || r.Stdout != "" {
				t.Errorf("%q: %+v, want %q", args, r, want)
			}
		}
	}
	if got := c.Servers[0].Requests(); len(got) > 0 {
		t.Errorf("requests %q", got)
	}
}

// The node has logged in again since its latest fence, so the acknowledgement must name the later incarnation.
func TestLeftLocks(t *testing.T) {
	c, operator := start(t)
	for _, s := range c.Servers {
		s.Set(func(s *tooltest.Script) {
			n := s.Status.Nodes[3]
			n.State, n.Incarnation, n.Locks = gulmv1.NodeState_NODE_STATE_LOGGED_OUT, 4, 2
			n.Fence.State = gulmv1.FenceState_FENCE_STATE_SUCCEEDED
		})
	}
	if r := run(c, "fs01\n", "fs01"); r.Code != 0 || !strings.Contains(r.Stdout, "has left 2 locks") {
		t.Errorf("%+v", r)
	}
	want := []string{`AcknowledgeFence node:"fs01" operator:"` + operator + `" incarnation:4`}
	if got := c.Servers[0].Requests(); !slices.Equal(got, want) {
		t.Errorf("requests %q, want %q", got, want)
	}
}

// The prompt names all that the acknowledgement does.
func TestPrompt(t *testing.T) {
	for want, change := range map[string]func(*gulmv1.Node){
		"retained until its lease ends": func(n *gulmv1.Node) { n.NoAgents = true },
		"may have lost entries": func(n *gulmv1.Node) {
			n.State, n.Fence, n.Locks, n.Unaccounted = gulmv1.NodeState_NODE_STATE_LOGGED_OUT, nil, 2, true
		},
		"is to be switched on": func(n *gulmv1.Node) {
			n.State, n.Fence.State, n.Locks, n.PowerOnOwed = gulmv1.NodeState_NODE_STATE_FENCED, gulmv1.FenceState_FENCE_STATE_SUCCEEDED, 2, true
		},
	} {
		c, _ := start(t)
		for _, s := range c.Servers {
			s.Set(func(s *tooltest.Script) { change(s.Status.Nodes[3]) })
		}
		if r := run(c, "fs01\n", "fs01"); r.Code != 0 || !strings.Contains(r.Stdout, want) {
			t.Errorf("want %q: %+v", want, r)
		}
	}
}

// While the operator walks to the machine, the world goes on: what they confirm
// must be what they were shown.
func TestChangedMeanwhile(t *testing.T) {
	t.Setenv("COLUMNS", "100000") // phrases are looked for, which folded lines would part
	tests := map[string]struct {
		change func(n *gulmv1.Node)
		want   string
	}{
		"fenced by an agent": {func(n *gulmv1.Node) {
			n.State, n.Fence.State, n.Fence.By = gulmv1.NodeState_NODE_STATE_FENCED, gulmv1.FenceState_FENCE_STATE_SUCCEEDED, "power/rackpdu"
		}, "succeeded by power/rackpdu"},
		"another fence of that incarnation": {func(n *gulmv1.Node) { n.Fence.WantedMs++ }, "that fence is over"},
		"back and expired again": {func(n *gulmv1.Node) {
			n.Incarnation, n.Fence.Incarnation = 4, 4
		}, "expired again (incarnation 4)"},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			c, _ := start(t)
			asked := 0
			c.Servers[0].Set(func(s *tooltest.Script) {
				s.Before = func(method string, s *tooltest.Script) {
					if method != "Nodes" {
						return
					}
					if asked++; asked == 2 {
						test.change(s.Status.Nodes[3])
					}
				}
			})
			r := run(c, "fs01\n", "fs01")
			if r.Code != gulmerr.ExitNotFound || !strings.Contains(r.Stderr, test.want) || asked != 2 {
				t.Errorf("asked %d times: %+v", asked, r)
			}
			if got := c.Servers[0].Requests(); len(got) > 0 {
				t.Errorf("requests %q", got)
			}
		})
	}
}

func TestNoMaster(t *testing.T) {
	c, _ := start(t)
	for _, s := range c.Servers {
		s.Set(func(s *tooltest.Script) {
			s.Status.Role, s.Status.Master = gulmv1.ServerRole_SERVER_ROLE_PENDING, ""
		})
	}
	if r := run(c, "fs01\n", "--timeout", "200ms", "fs01"); r.Code != gulmerr.ExitNoQuorum || strings.Contains(r.Stdout, "Type") {
		t.Errorf("%+v", r)
	}
	for _, s := range c.Servers {
		s.Stop()
	}
	if r := run(c, "fs01\n", "fs01"); r.Code != gulmerr.ExitNoQuorum || !strings.Contains(r.Stderr, "connection refused") {
		t.Errorf("%+v", r)
	}
}

func TestUsage(t *testing.T) {
	c, _ := start(t)
	for _, args := range [][]string{{}, {"a", "b"}, {"--bogus", "fs01"}, {"-y", "fs01"}} {
		if r := run(c, "", args...); r.Code != gulmerr.ExitUsage || !strings.Contains(r.Stderr, "--help ") || r.Stdout != "" {
			t.Errorf("%q: %+v", args, r)
		}
	}
	if r := tooltest.Run(Main, "", "--config", t.TempDir(), "fs01"); r.Code != gulmerr.ExitUsage || !strings.Contains(r.Stderr, "no cluster configuration") {
		t.Errorf("%+v", r)
	}
	if r := tooltest.Run(Main, "", "-V"); r.Code != 0 || r.Stdout != "fence_ack_manual "+version.String()+"\n" {
		t.Errorf("%+v", r)
	}
	if r := tooltest.Run(Main, "", "-h"); r.Code != 0 || !strings.Contains(r.Stdout, "fence_ack_manual [--yes]") {
		t.Errorf("%+v", r)
	}
}

func TestSharedAddressNamesNoNode(t *testing.T) {
	c, _ := start(t)
	c.Expire("lk1")
	for node, want := range map[string]int{"127.0.0.1": gulmerr.ExitNotFound, "lk1": gulmerr.ExitOK} {
		if r := run(c, "", "--yes", node); r.Code != want {
			t.Errorf("%s: %+v", node, r)
		}
	}
}

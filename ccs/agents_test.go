package ccs

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lock_gulmd/fence"
)

// installed returns a runner that finds the agents of testdata/agents/installed, which
// print what the real ones say about themselves, and fence_mute, which says nothing.
func installed(t *testing.T) *fence.Runner {
	t.Helper()
	bin := t.TempDir()
	write := func(name, script string) {
		if err := os.WriteFile(filepath.Join(bin, name), []byte("#!/bin/sh\n"+script), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	files, err := filepath.Glob("testdata/agents/installed/*")
	if err != nil || len(files) == 0 {
		t.Fatalf("no agents: %v", err)
	}
	for _, file := range files {
		path, err := filepath.Abs(file)
		if err != nil {
			t.Fatal(err)
		}
		write(filepath.Base(file), "exec /bin/cat '"+path+"'\n")
	}
	write("fence_mute", "exit 1\n")
	write("fence_vmware_soap", "echo \"ModuleNotFoundError: No module named 'suds'\" >&2; exit 1\n")
	return &fence.Runner{Path: bin}
}

// TestAgentsAreCheckedBeforeTheyAreNeeded: what each configuration is warned of, from the
// files alone and from the agents on this machine.
func TestAgentsAreCheckedBeforeTheyAreNeeded(t *testing.T) {
	runner := installed(t)
	folders(t, "testdata/agents", 8, func(t *testing.T, dir string) {
		if filepath.Base(dir) == "installed" {
			return
		}
		cfg, err := Parse(source(t, dir))
		if err != nil {
			t.Fatal(err)
		}
		var got strings.Builder
		for _, w := range append(cfg.Warnings(), cfg.CheckAgents(t.Context(), runner)...) {
			fmt.Fprintln(&got, w)
		}
		golden(t, dir, got.String())
	})
}

// TestCheckOfAgentsCanBeStopped, and says nothing then.
func TestCheckOfAgentsCanBeStopped(t *testing.T) {
	cfg, err := Parse(source(t, "testdata/agents/ilo-hostname"))
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if got := cfg.CheckAgents(ctx, installed(t)); len(got) > 0 {
		t.Errorf("got %v", got)
	}
}

// planOf returns the first step of each method of a node.
func planOf(t *testing.T, dir, node string) []fence.Step {
	t.Helper()
	cfg, err := Parse(source(t, filepath.Join("testdata/agents", dir)))
	if err != nil {
		t.Fatal(err)
	}
	plan, ok := cfg.FencePlan(node)
	if !ok {
		t.Fatalf("no plan for %s", node)
	}
	var steps []fence.Step
	for _, m := range plan.Methods {
		steps = append(steps, m.Steps[0])
	}
	return steps
}

func paramsOf(s fence.Step) string {
	var all []string
	for _, p := range s.Params {
		all = append(all, p.Key+"="+p.Value)
	}
	return strings.Join(all, " ")
}

// TestKdumpWaitsForTheAddressesOfTheNode, as long as the device says, and is not killed
// before it can answer.
func TestKdumpWaitsForTheAddressesOfTheNode(t *testing.T) {
	for dir, want := range map[string]string{
		"kdump-first":    "off timeout=10 nodename=127.12.0.2 20s",
		"kdump-nodename": "off nodename=127.12.0.2 option=off timeout=5 15s",
	} {
		s := planOf(t, dir, "n02")[0]
		if got := fmt.Sprint(s.Action(), " ", paramsOf(s), " ", s.Timeout); got != want {
			t.Errorf("%s: %s, want %s", dir, got, want)
		}
	}
}

// TestDelayExtendsTheTimeout, so that the agent is not killed while it waits on purpose.
func TestDelayExtendsTheTimeout(t *testing.T) {
	if s := planOf(t, "delay-over-timeout", "n01")[0]; s.Timeout.Seconds() != 130 {
		t.Errorf("the timeout is %v", s.Timeout)
	}
}

// TestFenceCommandReplacesAllMethods, and needs none.
func TestFenceCommandReplacesAllMethods(t *testing.T) {
	s := planOf(t, "many", "n01")
	if len(s) != 1 || !s[0].Command || s[0].Agent != "/nowhere/fence_site" || !s[0].AccessOnly {
		t.Errorf("the plan is %+v", s)
	}
	for value, fault := range map[string]string{
		`"/usr/sbin/fence_site"`: "", `"fence_site"`: "is not an absolute path", `"/sbin/fence_site -x"`: "contains white space", `5`: "must be a string",
	} {
		cfg, err := Parse(Source{
			Cluster: []byte(`cluster { name = "a" lock_gulm { servers = ["n1"] fence_command = ` + value + " } }"),
			Nodes:   []byte(`nodes { n1 { ip_interfaces { eth0 = "127.0.0.1" } } }`),
			Fence:   []byte("fence_devices { }"),
		})
		if fault == "" {
			if err != nil || again(t, cfg).Lock.FenceCommand != cfg.Lock.FenceCommand {
				t.Errorf("%s: %v", value, err)
			}
		} else if err == nil || !strings.Contains(err.Error(), fault) {
			t.Errorf("%s: %v, want %q", value, err, fault)
		}
	}
}

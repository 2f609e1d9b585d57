//go:build e2e

package main

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
)

// agent is a power switch that works once the file "works" exists beside it.
const agent = `#!/bin/sh
cd "$(dirname "$0")" && [ -e works ] || exit 1
case $(grep '^action=') in
*=off) touch off ;;
*=on) rm -f off ;;
*=status) [ ! -e off ] || exit 2 ;;
esac
`

// cluster has three lock servers and five nodes on loopback addresses. The releases share its configuration.
type cluster struct {
	t       *testing.T
	dir     string
	servers []string // their addresses for clients
}

func newCluster(t *testing.T) *cluster {
	c := &cluster{t: t, dir: t.TempDir()}
	nodes := "nodes {\n"
	for i, name := range []string{"lk1", "lk2", "lk3", "holder", "mounter", "failed", "late", "reader"} {
		ip, device, ports := fmt.Sprintf("127.0.30.%d", i+1), "operator", ""
		if name == "failed" {
			device = "switch"
		}
		if i < 3 {
			free := proctest.FreePorts(t, ip, 2)
			ports = fmt.Sprintf("core_port = %d raft_port = %d", free[0], free[1])
			c.servers = append(c.servers, fmt.Sprintf("%s:%d", ip, free[0]))
		}
		nodes += fmt.Sprintf("%s { ip_interfaces { lo = %q } %s fence { only { %s { } } } }\n", name, ip, ports, device)
	}
	c.write("nodes.ccs", nodes+"}\n")
	c.write("cluster.ccs", `cluster { name = "old" lock_gulm { servers = ["lk1", "lk2", "lk3"] } }`)
	c.write("fence.ccs", fmt.Sprintf(`fence_devices { operator { agent = "fence_manual" } switch { agent = %q } }`, c.path("fence_switch")))
	c.write("fence_switch", agent)
	return c
}

func (c *cluster) path(name string) string { return filepath.Join(c.dir, name) }

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) write(name, text string) { c.must(os.WriteFile(c.path(name), []byte(text), 0o700)) }

// server starts a lock server of a build on the data directory dir.
func (c *cluster) server(build, name, dir string, args ...string) *proctest.Command {
	args = append(args, "--config", c.dir, "--name", name, "--data-dir", c.path(dir), "--development")
	if build == "new" {
		args = append(args, "--run-dir", c.path(dir+".run"), "--membership-dir", c.path(dir+".membership"), "--http-listen", "off")
	}
	return proctest.Start(c.t, exec.Command(binary(c.t, build+"/lock_gulmd"), args...))
}

// awaitTool repeats a command of gulm_tool until it succeeds and its output matches.
func (c *cluster) awaitTool(build, pattern string, args ...string) {
	c.t.Helper()
	tool := binary(c.t, build+"/gulm_tool")
	proctest.Eventually(c.t, func() string {
		out, err := exec.Command(tool, append(args, "--config", c.dir)...).CombinedOutput()
		if err != nil || !regexp.MustCompile(pattern).Match(out) {
			return fmt.Sprintf("gulm_tool %v: %v, want %s in\n%s", args, err, pattern, out)
		}
		return ""
	})
}

// awaitOutput waits for a line of a process and returns the matches of the pattern.
func (c *cluster) awaitOutput(p *proctest.Command, pattern string) (match []string) {
	c.t.Helper()
	proctest.Eventually(c.t, func() string {
		if match = regexp.MustCompile(pattern).FindStringSubmatch(p.Log.String()); match == nil {
			return fmt.Sprintf("%v has not printed %s", p.Args, pattern)
		}
		return ""
	})
	return match
}

func (c *cluster) startOldClient(node string) *proctest.Command {
	return proctest.Start(c.t, exec.Command(binary(c.t, "old/client"), append([]string{node}, c.servers...)...))
}

// oldClient returns when an application of the release has its locks, with its newest token.
func (c *cluster) oldClient(node string) (*proctest.Command, uint64) {
	p := c.startOldClient(node)
	token, err := strconv.ParseUint(c.awaitOutput(p, `token (\d+)\n`)[1], 10, 64)
	c.must(err)
	return p, token
}

func (c *cluster) config(node, bootID string) client.Config {
	return client.Config{Cluster: "old", Node: node, Servers: c.servers, BootID: bootID, Container: new(false)}
}

func (c *cluster) dial(ctx context.Context, node, bootID string) *client.Node {
	c.t.Helper()
	n, err := client.Dial(ctx, c.config(node, bootID))
	c.must(err)
	c.t.Cleanup(func() { n.Close() })
	return n
}

// migrate runs the command for the server lk1, checks its exit status and that its output has the texts.
func (c *cluster) migrate(ctx context.Context, build builder, target, dirs string, status int, texts ...string) string {
	c.t.Helper()
	args := []string{"--config", c.dir, "--server", "lk1", "--to", c.path(target)}
	for dir := range strings.FieldsSeq(dirs) {
		args = append(args, c.path(dir))
	}
	var out strings.Builder
	if got := run(ctx, args, build, &out, &out); got != status {
		c.t.Fatalf("%s: exit status %d, want %d:\n%s", dirs, got, status, &out)
	}
	for _, text := range texts {
		if !strings.Contains(out.String(), text) {
			c.t.Errorf("%s: want %q in\n%s", dirs, text, &out)
		}
	}
	return out.String()
}

// prebuilt is a builder that saves the time of buildReader.
func prebuilt(context.Context, string, string) (string, error) {
	return filepath.Join(built, "reader"), nil
}

// fingerprint describes all files below some directories: names, modes, times and contents.
func (c *cluster) fingerprint(dirs ...string) string {
	var all strings.Builder
	for _, dir := range dirs {
		c.must(filepath.Walk(c.path(dir), func(path string, info fs.FileInfo, err error) error {
			var content []byte
			if err == nil && info.Mode().IsRegular() {
				content, err = os.ReadFile(path)
			}
			if err == nil {
				fmt.Fprintf(&all, "%s %v %v %x\n", path, info.Mode(), info.ModTime(), sha256.Sum256(content))
			}
			return err
		}))
	}
	return all.String()
}

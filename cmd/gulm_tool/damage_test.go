//go:build e2e

package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/testbed"
	"lock_gulmd/cmd/internal/testbed/tooltest"
	"lock_gulmd/cmd/proctest"
)

// damagedServers is a cluster of three lock servers with certificates. The data folder of lk2 is damaged.
type damagedServers struct {
	*testbed.Cluster
}

func (c *damagedServers) data(name string) string { return c.Machine(name).DataDir }

// tool returns a command line of gulm_tool.
func (c *damagedServers) tool(args ...string) []string { return append(c.ToolArgs(), args...) }

// awaitAll waits until all servers serve together, and nothing is waited for.
func (c *damagedServers) awaitAll(t *testing.T) {
	t.Helper()
	eventually(t, "all servers", func(r tooltest.Result) bool {
		return r.Code == 0 && strings.Contains(r.Stdout, `"waiting_for": []`)
	}, c.tool("status", "--json")...)
}

// replacement is the command that messages name.
var replacement = regexp.MustCompile(`gulm_tool (server replace [a-z0-9]+)`)

// remedy waits until lk2 or the others say what is wrong, and returns the command that they name.
func (c *damagedServers) remedy(t *testing.T) []string {
	t.Helper()
	var found []string
	eventually(t, "a remedy", func(r tooltest.Result) bool {
		found = replacement.FindStringSubmatch(c.Procs["lk2"].Log.String() + r.Stdout)
		return found != nil
	}, c.tool("status")...)
	return strings.Fields(found[1])
}

// edit changes a file.
func edit(t *testing.T, path string, change func([]byte)) {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	change(data)
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
}

func remove(t *testing.T, paths ...string) {
	t.Helper()
	for _, path := range paths {
		if err := os.RemoveAll(path); err != nil {
			t.Fatal(err)
		}
	}
}

// copyFolder puts a copy of one folder in the place of another.
func copyFolder(t *testing.T, from, to string) {
	t.Helper()
	remove(t, to)
	if err := os.CopyFS(to, os.DirFS(from)); err != nil {
		t.Fatal(err)
	}
}

// TestDamagedServer_remedy: a lock server with a damaged data folder says what to do, and that
// brings it back while the others serve: the folder is moved away, and the command that the message
// names lets the empty one in. A node with a lock notices nothing.
func TestDamagedServer_remedy(t *testing.T) {
	t.Parallel()
	c := &damagedServers{realCluster(t, 3, true)}
	c.StartServers()
	c.awaitAll(t)
	held := c.lock(t)

	old := c.Path("old")
	for _, test := range []struct {
		what  string
		spoil func(t *testing.T, data string)
	}{
		{"log gone", func(t *testing.T, data string) { remove(t, data+"/log.wal") }},
		{"keys of the log gone", func(t *testing.T, data string) { remove(t, data+"/log.wal/keys") }},
		{"log of another server", func(t *testing.T, data string) { copyFolder(t, c.data("lk3")+"/log.wal", data+"/log.wal") }},
		{"bit in the log", func(t *testing.T, data string) {
			edit(t, data+"/log.wal/00000000000000000001.wal", func(b []byte) { b[bytes.Index(b, []byte("inode 1"))] ^= 1 })
		}},
		{"vote and identity gone", func(t *testing.T, data string) { remove(t, data+"/vote", data+"/identity.json") }},
		{"snapshot damaged", func(t *testing.T, data string) {
			if err := os.MkdirAll(data+"/snapshots/9-99-999", 0o700); err != nil {
				t.Fatal(err)
			}
		}},
		{"old copy", func(t *testing.T, data string) { copyFolder(t, old, data) }},
		{"empty", func(t *testing.T, data string) { remove(t, data) }},
	} {
		t.Run(test.what, func(t *testing.T) {
			if !slices.Contains([]string{"bit in the log", "old copy", "empty"}, test.what) {
				proctest.Long(t)
			}
			data := c.data("lk2")
			c.Procs["lk2"].End(syscall.SIGTERM)
			copyFolder(t, data, old)
			c.StartServer("lk2")
			c.awaitAll(t)
			c.Procs["lk2"].End(syscall.SIGTERM)
			test.spoil(t, data)
			c.StartServer("lk2")
			command := c.remedy(t)

			c.Procs["lk2"].End(syscall.SIGTERM)
			remove(t, data)
			c.StartServer("lk2")
			eventually(t, "the replacement", func(r tooltest.Result) bool { return r.Code == 0 }, c.tool(append(command, "--yes")...)...)
			c.awaitAll(t)
		})
	}
	if err := held.Valid(); err != nil {
		t.Errorf("the lock of a node: %v", err)
	}
}

// TestDamagedServer_alone: without other servers and without a copy, a new cluster is founded as the
// message says. That takes the name of the former one.
func TestDamagedServer_alone(t *testing.T) {
	t.Parallel()
	c := &damagedServers{realCluster(t, 1, true)}
	lk1 := c.StartServer("lk1")
	c.awaitAll(t)
	eventually(t, "the membership record", func(tooltest.Result) bool {
		files, err := filepath.Glob(filepath.Join(c.Machine("lk1").MembershipDir, "*.json"))
		return err == nil && len(files) == 1
	}, c.tool("status")...)
	lk1.End(syscall.SIGTERM)

	remove(t, c.data("lk1")+"/log.wal")
	lk1 = c.StartServer("lk1")
	eventually(t, "a remedy", func(tooltest.Result) bool {
		return strings.Contains(lk1.Log.String(), "bootstrap a new cluster with an empty directory and gulm_tool bootstrap")
	}, c.tool("status")...)

	remove(t, c.data("lk1"))
	c.StartServer("lk1")
	eventually(t, "the question for the former cluster", func(r tooltest.Result) bool {
		return strings.Contains(r.Stdout, "had data of cluster farm7")
	}, c.tool("found")...)
	if r := tooltest.Run(Main, "farm7\n", c.tool("found")...); r.Code != 0 {
		t.Errorf("found: %+v", r)
	}
	c.awaitAll(t)
}

// lock logs a node in, and returns one of the locks that it holds.
func (c *damagedServers) lock(t *testing.T) *client.Lock {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	space, err := c.Login("fs01").Join(ctx, "farm7:data", client.JoinOptions{})
	if err != nil {
		t.Fatal(err)
	}
	var held *client.Lock
	for i := range 10 {
		if held, err = space.Lock(ctx, fmt.Sprint("inode ", i), client.EX); err != nil {
			t.Fatal(err)
		}
	}
	return held
}

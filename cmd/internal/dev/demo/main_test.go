package demo

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/lockserver"
	"lock_gulmd/fence"
	"lock_gulmd/fence/agents"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// TestMain is a lock server, a fence agent or a node when it is started under that name, like the
// demo's executable.
func TestMain(m *testing.M) {
	fence.Supervise()
	switch filepath.Base(os.Args[0]) {
	case AsServer:
		os.Exit(lockserver.Main(os.Args[1:], os.Stdout, os.Stderr))
	case AsAgent:
		os.Exit(agents.Process(os.Stdin, os.Stdout, os.Stderr, os.Args[1:]))
	case AsNode:
		os.Exit(NodeMain(os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
	case asBusy:
		if err := busyMain(os.Args[1:], os.Stdin, os.Stdout); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	if err := flag.Set("test.parallel", "8"); err != nil { // the stories mostly wait
		panic(err)
	}
	os.Exit(m.Run())
}

// startServersAt starts the demo's servers with a heartbeat rate, and waits for a master.
func startServersAt(b testing.TB, rate float64) *cluster {
	b.Helper()
	c, err := newCluster(b.TempDir(), setup{nodes: []string{"n1", "n2", "n3"}, rate: rate})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(c.Close)
	if err := c.StartServers(); err != nil {
		b.Fatal(err)
	}
	if _, err := c.waitForStatus(context.Background(), "a master", func(*gulmv1.StatusReply) bool { return true }); err != nil {
		b.Fatal(err)
	}
	return c
}

// dial logs sessions of one node in.
func (c *cluster) dial(b testing.TB, streams int) []*client.Lockspace {
	b.Helper()
	spaces, logout, err := dialAs("n1", c.Addresses(), streams)
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = logout() })
	return spaces
}

// dialAs logs sessions of a node in, each joined to one lockspace.
func dialAs(node string, servers []string, sessions int) (spaces []*client.Lockspace, logout func() error, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), stepLimit)
	defer cancel()
	var nodes []*client.Node
	for range sessions {
		n, err := client.Dial(ctx, client.Config{Cluster: clusterName, Node: node, Servers: servers, BootID: "bench", Process: "bench", Probes: []client.Probe{}})
		if err != nil {
			return nil, nil, err
		}
		nodes = append(nodes, n)
		ls, err := n.Join(ctx, "bench", client.JoinOptions{})
		if err != nil {
			return nil, nil, err
		}
		spaces = append(spaces, ls)
	}
	return spaces, func() error {
		var all error
		for _, n := range nodes {
			all = errors.Join(all, n.Logout(context.Background()))
		}
		return all
	}, nil
}

// Package devtest gives an application's tests a cluster of real lock servers and node daemons on loopback, as "gulm_tool dev"
// does for a shell:
//
//	cluster := devtest.Start(t, devtest.Options{Nodes: 2})
//	err := client.RunLocked(ctx, "backup", job, client.WithConfig(cluster.Node("n1").Config()))
//
// It needs Linux, but no root, configuration, installed binary or TestMain. The daemons are the test binary itself, started under
// their names: this package takes such a process over while it is initialized. Packages that are initialized earlier run their
// init functions in every daemon, and with an empty environment in the fence agent. Import it only in tests.
//
// For partitions and simulated time see package lock_gulmd/server/gulmtest.
package devtest

import (
	"context"
	"os/exec"
	"slices"
	"syscall"
	"testing"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/dev/devcluster"
)

// Only an init function runs before the tests without a change to the application's TestMain.
func init() { devcluster.RunPart() }

// Options describe a cluster. The zero value is one lock server and one node.
type Options struct {
	// Servers is the number of lock servers: 1, 3, 4 or 5.
	Servers int
	// Nodes is the number of nodes, at most 32. They are named n1, n2 and so on.
	Nodes int
}

// Cluster is the cluster of one test. Its methods, and those of its nodes, fail that test after an error, so they must be called
// from its goroutine.
type Cluster struct {
	t       testing.TB
	cluster *devcluster.Cluster
}

// Start returns a cluster that grants locks. It is removed when the test ends, or when the test process is killed. A failed test
// shows the daemons' logs. Start does not change the environment, so parallel tests can each have a cluster.
func Start(t testing.TB, opt Options) *Cluster {
	t.Helper()
	cluster, err := devcluster.Start(t.Context(), devcluster.Options{Servers: opt.Servers, Nodes: opt.Nodes})
	if err != nil {
		t.Fatalf("start a development cluster: %v", err)
	}
	c := &Cluster{t, cluster}
	t.Cleanup(func() {
		if t.Failed() {
			c.showLogs()
		}
		if err := cluster.Stop(); err != nil {
			t.Errorf("stop the development cluster: %v", err)
		}
	})
	return c
}

func (c *Cluster) showLogs() {
	for _, name := range c.cluster.Servers {
		c.t.Logf("lock server %s:\n%s", name, c.cluster.Machine(name).Server().Log())
	}
	for _, name := range c.cluster.Nodes {
		c.t.Logf("node %s:\n%s", name, c.cluster.Machine(name).Node().Log())
	}
}

// Failover kills the master, and returns when another lock server has taken over and the former master is a standby. Sessions and
// locks survive that. It needs at least three Options.Servers.
func (c *Cluster) Failover() {
	c.t.Helper()
	if err := c.cluster.Failover(context.Background()); err != nil {
		c.t.Fatalf("cause a failover: %v", err)
	}
}

// Node is a simulated machine: a node daemon, and the commands that run under its locks.
type Node struct {
	t       testing.TB
	cluster *devcluster.Cluster
	name    string
}

// Node returns the node of a name, such as "n1".
func (c *Cluster) Node(name string) *Node {
	c.t.Helper()
	if !slices.Contains(c.cluster.Nodes, name) {
		c.t.Fatalf("the cluster has no node %q, only %v: set Options.Nodes", name, c.cluster.Nodes)
	}
	return &Node{c.t, c.cluster, name}
}

// Config returns the settings for client.Dial or client.WithConfig with which this process runs on the node. For code that uses
// the default settings, call t.Setenv("GULM_SOCKET", node.Config().Socket).
func (n *Node) Config() client.Config {
	return client.Config{Socket: n.cluster.Machine(n.name).Socket()}
}

// Environ returns the environment, for exec.Cmd.Env, with which another process runs on the node. gulm_tool administers the
// cluster with it. Such processes are killed when the test ends.
func (n *Node) Environ() []string { return n.cluster.Environ(n.name) }

// Command is exec.Command for a process that shares the node's fate: Freeze stops it, and Fail and a fence kill it. It has the
// environment of Environ. Start it before the node fails.
func (n *Node) Command(name string, args ...string) *exec.Cmd {
	cmd := exec.Command(name, args...)
	cmd.Env = n.Environ()
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pgid: n.cluster.Machine(n.name).Node().Pid()}
	return cmd
}

// Fail crashes the node: it kills the node daemon, the processes of Command, and the commands that run under the node's locks. Other
// applications that use the node continue, and their locks report client.ErrLost. Other nodes get the locks after the node has
// expired, which takes 6 s, and has been fenced. Fail does not wait for that.
func (n *Node) Fail() {
	n.t.Helper()
	if err := n.cluster.Fail(n.name); err != nil {
		n.t.Fatalf("fail node %s: %v", n.name, err)
	}
}

// Freeze makes the node hang: it stops the node daemon and the processes of Command, whose connections stay open. The node then
// expires as after Fail, and its fence kills them. Freeze does not wait for that.
func (n *Node) Freeze() {
	n.t.Helper()
	if err := n.cluster.Freeze(n.name); err != nil {
		n.t.Fatalf("freeze node %s: %v", n.name, err)
	}
}

// Restart waits until a failed or frozen node is fenced, and boots it. Applications must then call client.Dial again.
func (n *Node) Restart() {
	n.t.Helper()
	if err := n.cluster.Restart(context.Background(), n.name); err != nil {
		n.t.Fatalf("restart node %s: %v", n.name, err)
	}
}

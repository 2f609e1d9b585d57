package demo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/fence/agents"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

const (
	clusterName   = "demo"
	lockspaceName = "demo"
	// A node is expired after 1 s x (2 + 1) of silence.
	heartbeatRate = 1.0
	allowedMisses = 2
	// fenceDelay, in seconds, makes the fence slow enough to be interrupted.
	fenceDelay = 1
	// If a master is lost while an agent runs, the fenced node cannot log in for fenceDelay + agentTimeout +
	// settleTime + 5 seconds. With the defaults that would be 96 s; a switch for processes needs far less.
	agentTimeout = 10
	settleTime   = 1
)

// cluster is a local cluster whose nodes are the demo's own processes.
type cluster struct {
	*localcluster.Cluster
	journals     int
	children     map[string]*child // the newest of each node
	incarnations map[string]int    // of each node
}

// setup holds the settings in which the clusters of the stories differ.
type setup struct {
	nodes []string
	// fences holds the fence methods of nodes that have others than the switch.
	fences map[string]string
	// journals is the number of journals of the file system in the disk's folder. With 0
	// the disk is one file.
	journals int
	// settings are added to the section lock_gulm.
	settings string
	// rate is the heartbeat rate in seconds, heartbeatRate if it is 0.
	rate float64
}

// newCluster fills the directory with the configuration and with links to this binary. Servers are not fenced:
// the demo kills them to show a failover, and its power switch knows nodes only. Nodes get no time to
// come back: servers that have stalled take that for a start of the whole cluster, and would wait five minutes.
func newCluster(dir string, with setup) (*cluster, error) {
	local, err := localcluster.New(localcluster.Config{
		Dir: dir, Name: clusterName, Nodes: with.nodes, Self: []string{AsServer, AsAgent, AsNode},
		Settings: fmt.Sprintf("heartbeat_rate = %.1f allowed_misses = %d fence_settle_time = %d fence_start_delay = 0 fence_servers = \"no\" %s",
			cmp.Or(with.rate, heartbeatRate), allowedMisses, settleTime, with.settings),
		// The device "broken" always fails.
		Devices: fmt.Sprintf("switch { agent = %[1]q action = \"off\" pidfile_dir = %[2]q timeout = %[4]d delay = %[3]d }\n"+
			"  broken { agent = %[1]q action = \"off\" pidfile_dir = %[2]q timeout = %[4]d fail_first = 1000000 }",
			AsAgent, filepath.Join(dir, "pid"), fenceDelay, agentTimeout),
		Methods: func(name string) string { return cmp.Or(with.fences[name], "power { switch { } }") },
	})
	if err != nil {
		return nil, err
	}
	c := &cluster{Cluster: local, journals: with.journals, children: map[string]*child{}, incarnations: map[string]int{}}
	if with.journals > 0 {
		if err := os.Mkdir(c.disk(), 0o700); err != nil {
			c.Close()
			return nil, err
		}
	}
	return c, nil
}

// proc returns the newest process of a node, nil if there is none.
func (c *cluster) proc(name string) *child { return c.children[name] }

func (c *cluster) disk() string { return c.Path("disk") }

// startNode starts the next incarnation of a node, tells the power switch its process,
// and returns the message that the node is ready.
func (c *cluster) startNode(name string) (message, error) {
	c.incarnations[name]++
	p, err := c.startChild(name, AsNode, "--name", name, "--incarnation", fmt.Sprint(c.incarnations[name]),
		"--disk", c.disk(), "--servers", strings.Join(c.Addresses(), ","), "--journals", fmt.Sprint(c.journals))
	if err != nil {
		return message{}, err
	}
	if err := agents.WritePidfile(c.Path("pid"), name, p.Pid()); err != nil {
		return message{}, err
	}
	return p.waitFor("ready")
}

// waitForStatus is WaitStatus within the limit of one step.
func (c *cluster) waitForStatus(ctx context.Context, what string, ok func(*gulmv1.StatusReply) bool) (*gulmv1.StatusReply, error) {
	ctx, cancel := context.WithTimeout(ctx, stepLimit)
	defer cancel()
	return c.WaitStatus(ctx, what, ok)
}

// nodeOf returns a node of a status, an empty one if it is missing.
func nodeOf(s *gulmv1.StatusReply, name string) *gulmv1.Node {
	for _, n := range s.GetNodes() {
		if n.GetName() == name {
			return n
		}
	}
	return &gulmv1.Node{}
}

// stopServers stops all servers with SIGTERM. The error names those that did not exit
// with success.
func (c *cluster) stopServers() error {
	ctx, cancel := context.WithTimeout(context.Background(), stepLimit)
	defer cancel()
	var err error
	for _, name := range c.Servers {
		if p := c.Process(name); p.Running() {
			err = errors.Join(err, p.Stop(ctx))
		}
	}
	return err
}

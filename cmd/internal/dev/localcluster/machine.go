package localcluster

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"lock_gulmd/client"
	"lock_gulmd/proto/identity"
)

// Machine is one machine of a cluster. Any machine can run a lock server, a node daemon and other processes.
type Machine struct {
	Name, IP string
	// Core, Raft and HTTP are the host:port on which its lock server listens.
	Core, Raft, HTTP string
	// DataDir and MembershipDir are those of its lock server, which creates them.
	DataDir, MembershipDir string
	// RunDir is that of its node daemon, and contains that of its lock server. A power cut removes it.
	RunDir string
	// ServerBinary, if not empty, is run as its lock server instead of the cluster's.
	ServerBinary string

	c       *Cluster
	nodeTLS *tls.Config // nil without TLS
	boots   int         // the number of power cuts; guarded by c.mu
}

// AddMachine returns the machine of a name. A new one gets an address and certificates, but is not written to
// nodes.ccs: use Config and WriteConfig for that, or gulm_tool.
func (c *Cluster) AddMachine(name string) (*Machine, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if m := c.machines[name]; m != nil {
		return m, nil
	}
	ip := c.network.ip(len(c.machines))
	m := &Machine{
		c: c, Name: name, IP: ip,
		Core: hostPort(ip, c.network.core), Raft: hostPort(ip, c.network.raft), HTTP: hostPort(ip, c.network.http),
		DataDir: c.Path("data", name), MembershipDir: c.Path("membership", name), RunDir: c.Path("run", name),
	}
	if c.TLS {
		err := errors.Join(c.Issue(identity.Server, name), c.Issue(identity.Node, name))
		if files := c.Cert(identity.Node, name); err == nil {
			m.nodeTLS, err = client.TLSFiles(files.Cert, files.Key, files.CA)
		}
		if err != nil {
			return nil, fmt.Errorf("certificates of %s: %w", name, err)
		}
	}
	c.machines[name] = m
	return m, nil
}

// Machine returns the machine of a name. It panics if there is none.
func (c *Cluster) Machine(name string) *Machine {
	c.mu.Lock()
	defer c.mu.Unlock()
	m := c.machines[name]
	if m == nil {
		panic(fmt.Sprintf("the local cluster has no machine %q", name))
	}
	return m
}

// Socket returns the path of the node daemon's socket.
func (m *Machine) Socket() string { return filepath.Join(m.RunDir, "node.sock") }

// Command returns a command that finds this machine's node daemon. For binary see Cluster.Binary.
func (m *Machine) Command(binary string, args ...string) *exec.Cmd {
	cmd := exec.Command(m.c.Binary(binary), args...)
	cmd.Env = slices.Concat(os.Environ(), []string{"GULM_SOCKET=" + m.Socket(), "GULM_STATE_DIR=" + m.DataDir + "-node"}, m.c.Env)
	return cmd
}

// ServerCommand returns the command of the lock server. Later arguments override earlier ones, and args come last.
func (m *Machine) ServerCommand(args ...string) *exec.Cmd {
	own := []string{
		"--config", m.c.ConfigDir(), "--name", m.Name, "--data-dir", m.DataDir, "--membership-dir", m.MembershipDir,
		"--run-dir", filepath.Join(m.RunDir, ServerBinary), "--http-listen", m.HTTP, "--agent-path", m.c.Path("bin") + ":/usr/bin:/bin",
	}
	return m.Command(cmp.Or(m.ServerBinary, ServerBinary), slices.Concat(own, m.c.securityArgs(identity.Server, m.Name), m.c.ServerArgs, args)...)
}

// NodeCommand returns the command of the node daemon, which leaves this host's kernel DLM alone unless args say otherwise.
func (m *Machine) NodeCommand(args ...string) *exec.Cmd {
	own := []string{
		"--config", m.c.ConfigDir(), "--cluster", m.c.Name, "--name", m.Name, "--group", "", "--run-dir", m.RunDir,
		"--servers", strings.Join(m.c.Addresses(), ","), "--kernel-dlm=false",
	}
	return m.Command(NodeBinary, slices.Concat(own, m.c.securityArgs(identity.Node, m.Name), args)...)
}

// StartServer starts the lock server, or starts it again on its data. The process has the machine's name.
func (m *Machine) StartServer(args ...string) (*Process, error) {
	return m.Start(m.Name, m.ServerCommand(args...))
}

// StartNode starts the node daemon. The process has the name MACHINE-noded. See WaitNode.
func (m *Machine) StartNode(args ...string) (*Process, error) {
	return m.Start(m.Name+"-noded", m.NodeCommand(args...))
}

// Server returns the newest process that StartServer has started, nil if there is none.
func (m *Machine) Server() *Process { return m.c.Process(m.Name) }

// Node returns the newest process that StartNode has started, nil if there is none.
func (m *Machine) Node() *Process { return m.c.Process(m.Name + "-noded") }

// Start is Cluster.Start for a process that a power cut of this machine kills.
func (m *Machine) Start(name string, cmd *exec.Cmd) (*Process, error) { return m.c.start(m, name, cmd) }

// WaitNode waits until the node daemon accepts connections.
func (m *Machine) WaitNode(ctx context.Context) error {
	return m.c.Wait(ctx, "the node daemon of "+m.Name, func(ctx context.Context) error {
		conn, err := new(net.Dialer).DialContext(ctx, "unix", m.Socket())
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

// PowerCut kills all processes of the machine and removes RunDir. ClientConfig has a new boot ID afterwards; the
// daemons still read that of this host.
func (m *Machine) PowerCut() error {
	m.c.mu.Lock()
	m.boots++
	own := slices.DeleteFunc(slices.Clone(m.c.started), func(p *Process) bool { return p.machine != m })
	m.c.mu.Unlock()
	killAll(own)
	return os.RemoveAll(m.RunDir)
}

// ClientConfig returns the settings with which a process logs in as this machine, without a node daemon.
func (m *Machine) ClientConfig() client.Config {
	servers := m.c.Addresses()
	m.c.mu.Lock()
	defer m.c.mu.Unlock()
	return client.Config{
		Cluster: m.c.Name, Node: m.Name, Servers: servers, TLS: m.nodeTLS,
		BootID: fmt.Sprintf("%s-%d", m.Name, m.boots+1), Machine: m.Name, Container: new(bool), Probes: []client.Probe{},
	}
}

// Package localcluster runs a cluster of real processes on this host, for development, the demo, benchmarks and tests.
//
// New writes the configuration and starts nothing. A Machine is a name in nodes.ccs with an address, directories
// and processes. Each cluster has a range of loopback addresses of its own, so that several can run at once. Every
// process that it starts is killed by Close, or by the kernel when the calling process exits.
//
// The cluster's directory contains:
//
//	bin/              fence agents, and links to the running binary
//	etc/              the three .ccs files
//	cert/             with TLS: the files that "gulm_tool cert" would write
//	log/NAME.log      the output of all processes of that name
//	pid/              pid files for fence_process
//	data/MACHINE, membership/MACHINE, run/MACHINE
//
// All methods may be called concurrently. The exported fields may be changed while no other goroutine uses them.
package localcluster

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"

	"lock_gulmd/proto/host"
	"lock_gulmd/proto/identity"
)

// Names of the binaries that a cluster runs.
const (
	ServerBinary = "lock_gulmd"
	NodeBinary   = "gulm_noded"
	AgentBinary  = "fence_process"
)

// Config describes a cluster. Only Dir is required.
type Config struct {
	// Dir is an existing directory that the cluster fills. Close does not remove it.
	Dir string
	// Resume, if not nil, continues the cluster that has used Dir before, with the same machines and this Network. Its
	// .ccs files, data and logs stay; bin/, cert/, pid/ and the nodes' run directories are replaced.
	Resume *Network
	// Name is the cluster's name; the default is "local".
	Name string
	// Servers are the lock servers in rank order; the default is lk1, lk2 and lk3.
	Servers []string
	// Nodes are the other machines in nodes.ccs.
	Nodes []string
	// Settings is added to the section lock_gulm of cluster.ccs, NodeSettings to the section nodes of nodes.ccs.
	Settings, NodeSettings string

	// Devices is the content of the section fence_devices. The default is one device, "switch": fence_process
	// with the pid files in pid/.
	Devices string
	// Methods returns the content of a machine's section fence. The default is "power { switch { } }".
	Methods func(machine string) string
	// Scripts are written to bin/ as executable files, by name.
	Scripts map[string]string
	// Self are names under which the running binary is linked into bin/. It must then act as the binary of that name.
	Self []string

	// TLS turns on mutual TLS. Without it the daemons run with --development.
	TLS bool
	// Binaries has paths by binary name. A binary that is missing here is looked for in bin/, then in PATH.
	Binaries map[string]string
	// ServerArgs are added to the arguments of every lock server.
	ServerArgs []string
	// Env is added to the environment of every command that Machine.Command returns.
	Env []string
}

// Cluster is a cluster on this host. After a change of Config, WriteConfig rewrites the .ccs files.
type Cluster struct {
	Config
	// AdminTLS has the certificate of the operator "admin". It is nil without TLS.
	AdminTLS *tls.Config
	// CA has issued the certificates in cert/. It is nil without TLS.
	CA *identity.Authority

	network *network

	mu       sync.Mutex
	machines map[string]*Machine
	procs    map[string]*Process // the newest of each name
	started  []*Process          // all that may still run
	closed   bool                // no process starts once it is set
}

// Names returns prefix1, prefix2 and so on, n names in all.
func Names(prefix string, n int) []string {
	names := make([]string, n)
	for i := range names {
		names[i] = fmt.Sprint(prefix, i+1)
	}
	return names
}

// New reserves addresses and writes the configuration. The caller must call Close.
func New(cfg Config) (*Cluster, error) {
	if cfg.Dir == "" {
		return nil, errors.New("local cluster: Config.Dir is empty")
	}
	var err error
	if cfg.Dir, err = filepath.Abs(cfg.Dir); err != nil {
		return nil, err
	}
	cfg.Name = cmp.Or(cfg.Name, "local")
	if len(cfg.Servers) == 0 {
		cfg.Servers = Names("lk", 3)
	}
	c := &Cluster{Config: cfg, machines: map[string]*Machine{}, procs: map[string]*Process{}}
	steps := []func() error{c.writeBin, c.createAuthority, c.WriteConfig}
	if cfg.Resume == nil {
		c.network, err = reserveNetwork()
	} else {
		c.network, err = resumeNetwork(*cfg.Resume)
		steps = []func() error{c.removeVolatile, c.writeBin, c.createAuthority, c.addMachines}
	}
	if err != nil {
		return nil, err
	}
	for _, step := range steps {
		if err := step(); err != nil {
			c.Close()
			return nil, fmt.Errorf("create a local cluster in %s: %w", c.Dir, err)
		}
	}
	return c, nil
}

// Path returns a path below the cluster's directory.
func (c *Cluster) Path(parts ...string) string {
	return filepath.Join(append([]string{c.Dir}, parts...)...)
}

// ConfigDir returns the directory of the .ccs files.
func (c *Cluster) ConfigDir() string { return c.Path("etc") }

// LogPath returns the file that has the output of all processes of a name.
func (c *Cluster) LogPath(process string) string { return c.Path("log", process+".log") }

// Binary returns what is executed for a binary's name: see Config.Binaries.
func (c *Cluster) Binary(name string) string {
	if path := c.Binaries[name]; path != "" {
		return path
	}
	if _, err := os.Stat(c.Path("bin", name)); err == nil {
		return c.Path("bin", name)
	}
	return name
}

// removeVolatile removes what belongs to the processes of an earlier run. A lock server's run directory stays: it proves that the
// log is complete, unless this host has rebooted.
func (c *Cluster) removeVolatile() (err error) {
	for _, sub := range []string{"bin", "cert", "pid"} {
		err = errors.Join(err, os.RemoveAll(c.Path(sub)))
	}
	for _, name := range c.Nodes {
		err = errors.Join(err, os.RemoveAll(c.Path("run", name)))
	}
	return err
}

func (c *Cluster) writeBin() error {
	for _, sub := range []string{"bin", "etc", "log", "pid", "data", "membership", "run"} {
		if err := os.MkdirAll(c.Path(sub), 0o700); err != nil {
			return err
		}
	}
	self, err := os.Executable()
	for _, name := range c.Self {
		err = errors.Join(err, os.Symlink(self, c.Path("bin", name)))
	}
	// A child that is forked while a script is open for writing would make its execution fail with ETXTBSY.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	for name, text := range c.Scripts {
		err = errors.Join(err, os.WriteFile(c.Path("bin", name), []byte(text), 0o700))
	}
	return err
}

func (c *Cluster) addMachines() error {
	for _, name := range slices.Concat(c.Servers, c.Nodes) {
		if _, err := c.AddMachine(name); err != nil {
			return err
		}
	}
	return nil
}

// WriteConfig writes the three .ccs files from Config, and adds the machines that are new in it.
func (c *Cluster) WriteConfig() error {
	if err := c.addMachines(); err != nil {
		return err
	}
	var nodes strings.Builder
	for _, name := range slices.Concat(c.Servers, c.Nodes) {
		methods := "power { switch { } }"
		if c.Methods != nil {
			methods = c.Methods(name)
		}
		fmt.Fprintf(&nodes, "  %s { ip_interfaces { lo = %q } fence { %s } }\n", name, c.Machine(name).IP, methods)
	}
	devices := cmp.Or(c.Devices, fmt.Sprintf("switch { agent = %q action = \"off\" pidfile_dir = %q }", AgentBinary, c.Path("pid")))

	files := map[string]string{
		"cluster.ccs": fmt.Sprintf("cluster {\n  name = %q\n  lock_gulm {\n    servers = [\"%s\"]\n    core_port = %d\n    raft_port = %d\n    %s\n  }\n}\n",
			c.Name, strings.Join(c.Servers, `", "`), c.network.core, c.network.raft, c.Settings),
		"nodes.ccs": fmt.Sprintf("nodes {\n  %s\n%s}\n", c.NodeSettings, nodes.String()),
		"fence.ccs": fmt.Sprintf("fence_devices {\n  %s\n}\n", devices),
	}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		// Running servers read these files, and must not see half of one.
		if err := host.ReplaceFile(filepath.Join(c.ConfigDir(), name), []byte(files[name])); err != nil {
			return err
		}
	}
	return nil
}

// Addresses returns host:port of all lock servers, as nodes use them.
func (c *Cluster) Addresses() []string {
	var all []string
	for _, name := range c.Servers {
		all = append(all, c.Machine(name).Core)
	}
	return all
}

// StartServers starts all lock servers. It does not wait for them: see WaitReady.
func (c *Cluster) StartServers() error {
	for _, name := range c.Servers {
		if _, err := c.Machine(name).StartServer(); err != nil {
			return err
		}
	}
	return nil
}

// Close kills all processes, waits for them, and releases the addresses. It may be called more than once.
func (c *Cluster) Close() {
	c.mu.Lock()
	c.closed = true
	started := slices.Clone(c.started)
	c.mu.Unlock()
	killAll(started)
	c.network.release()
}

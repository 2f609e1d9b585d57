package gulmtest

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/ccs"
	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/fence"
	"lock_gulmd/proto/host"
	"lock_gulmd/server"
	"lock_gulmd/server/internal/codec"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// Ports of every simulated server.
const (
	corePort = "40040"
	raftPort = "40041"
)

// ClusterOptions configure a simulated cluster. Zero fields take the
// defaults named.
type ClusterOptions struct {
	// Servers is their number, 3 if 0.
	Servers int
	// Spares are further machines, lk4, lk5, ..., on which servers can be started once Edit has
	// made them lock servers.
	Spares int
	// Nodes is the number of file system nodes, 3 if 0.
	Nodes int
	// Combined makes the machine of each server a node as well, as in the quick start. The test switches both off together, with
	// PowerOffServer and Node.Kill. It gives each process of the node a host of its own; see Dialer.
	Combined bool
	// Virtual makes all machines virtual ones.
	Virtual bool
	// TwoNetworks gives each machine a second address, in 127.1.0.0/16 in place of 127.0.0.0/16.
	TwoNetworks bool
	// HeartbeatRate and AllowedMisses as in cluster.ccs: 2 s and 2 if 0.
	HeartbeatRate time.Duration
	AllowedMisses int
	// FenceServers lets servers be expired and fenced like nodes. By default they
	// are not, as most tests kill servers and count fences.
	FenceServers bool
	// ClusterLease, if set, gives a leases-only cluster.
	ClusterLease time.Duration
	// Settings are further lines of the section lock_gulm.
	Settings string
	// Proves is what the fence device's success proves, "" for the default.
	Proves string
	// PowerOn gives the switch an on, which Power.Off shows. The test still starts the machine.
	PowerOn bool
	// Agent is that of the fence device, and Fencer what the servers run for it; both are the PowerSwitch by default.
	Agent  string
	Fencer fence.Fencer
	// Fencing, if not nil, takes the place of both.
	Fencing *Fencing
	// Rewrite changes the text of each .ccs file before the bootstrap; nil for none.
	Rewrite func(text []byte) []byte
	// Log gets what servers and nodes log; nil discards it.
	Log *slog.Logger
	// OnStore is called when a server is about to put a command on its disk, and
	// again when it has (stored), in the goroutine that does.
	OnStore func(server string, stored bool, command state.Command)
	// Daemons has the servers on whose machines a node daemon runs until the first loss of power.
	Daemons []string
	// Seen is server.Options.Seen of every server.
	Seen func() (term, index uint64)
	// Level is that of the program on each server, at least 6, or 0 for the newest; see InstallLevel.
	Level uint32
	// LogStore, if set, puts the servers on real data directories with that store instead of replica.Memory. Those can
	// be killed and lose their power, but not be copied, damaged or replaced, and OnStore is not called.
	LogStore string
	// Tune may change the replicas' settings.
	Tune         func(*replica.Config)
	AlertProgram string // of all servers; empty for none
}

// Cluster is a whole simulated cluster: real servers with real raft and gRPC on
// an in-memory Network, a PowerSwitch as their fencer, and a Disk that watches.
// It is meant for a testing/synctest bubble.
type Cluster struct {
	Net   *Network
	Disk  *Disk
	Power *PowerSwitch
	// Config is what servers are started with.
	Config *ccs.Config

	t   testing.TB
	opt ClusterOptions
	// runDir has the log positions of all boots of all nodes.
	runDir string
	// wrapListener, if not nil, returns what a server listens on for calls instead of the given listener.
	wrapListener func(*Host, net.Listener) net.Listener

	hostsMu sync.Mutex
	hosts   map[string]string // host name by address

	mu      sync.Mutex
	servers map[string]*serverHost
	nodes   map[string]*Node
	dying   sync.WaitGroup // servers that were killed and still clean up
}

// serverHost is one machine with a lock server.
type serverHost struct {
	memory *replica.Memory // its disk, unless it has dir
	dir    string          // of its real directories, "" without ClusterOptions.LogStore
	reaped chan struct{}   // closed when the process that was killed last has closed dir; nil if there was none
	server *server.Server  // nil while it is down
	config *ccs.Config     // its files: the last configuration that names it
	boots  int             // boots of the machine, without the first
	level  uint32          // of its program

	syncTime     atomic.Int64   // see SetSyncTime
	diskError    atomic.Uintptr // see SetDiskError
	noFenceRoute atomic.Bool    // see SetFenceRoute
}

// NewCluster makes a cluster whose servers lk1, lk2, ... are not started yet and
// whose nodes n1, n2, ... are switched off.
func NewCluster(t testing.TB, seed uint64, opt ClusterOptions) *Cluster {
	t.Helper()
	opt.Servers = cmp.Or(opt.Servers, 3)
	opt.Nodes = cmp.Or(opt.Nodes, 3)
	opt.HeartbeatRate = cmp.Or(opt.HeartbeatRate, 2*time.Second)
	opt.AllowedMisses = cmp.Or(opt.AllowedMisses, 2)

	if opt.Log == nil {
		opt.Log = slog.New(slog.DiscardHandler)
	}

	c := &Cluster{
		Net: NewNetwork(seed), Disk: NewDisk(seed), t: t, opt: opt, runDir: proctest.MemoryDir(t), hosts: map[string]string{},
		servers: map[string]*serverHost{}, nodes: map[string]*Node{},
	}

	c.Power = NewPowerSwitch(c.Net, c.Disk, c.incarnation)
	cut := c.Power.PowerOff
	c.Power.PowerOff = func(node string) {
		if c.servers[node] != nil {
			c.PowerOffServer(node)
			return
		}
		c.checkTold(node)
		c.Node(node).die()
		cut(node)
	}

	if opt.PowerOn {
		c.Power.PoweredOn = func(string) {}
	}

	config, err := ccs.Parse(c.writeConfig())
	if err != nil {
		t.Fatalf("simulated cluster: %v", err)
	}
	c.Config = config
	for i := range opt.Servers + opt.Spares {
		name := fmt.Sprintf("lk%d", i+1)
		c.servers[name] = &serverHost{memory: c.newMemory(name), level: opt.Level}
	}
	if opt.LogStore != "" {
		c.useDirectories()
	}
	return c
}

// newMemory returns an empty disk of a server.
func (c *Cluster) newMemory(name string) *replica.Memory {
	m := replica.NewMemory()
	if c.opt.OnStore != nil {
		m.Watch(func(stored bool, data []byte) {
			_, command, err := codec.Decode(data)
			if err != nil {
				c.t.Errorf("server %s stores an unreadable command: %v", name, err)
				return
			}
			c.opt.OnStore(name, stored, command)
		})
	}
	return m
}

// translate turns the address of the configuration into one of the Network.
func (c *Cluster) translate(address string) string {
	c.hostsMu.Lock()
	defer c.hostsMu.Unlock()
	host, port, err := net.SplitHostPort(address)
	if err != nil || c.hosts[host] == "" {
		return address
	}
	return net.JoinHostPort(c.hosts[host], port)
}

// HostAt returns the machine that has an address of the configuration, "" for none.
func (c *Cluster) HostAt(address netip.Addr) string {
	c.hostsMu.Lock()
	defer c.hostsMu.Unlock()
	return c.hosts[address.String()]
}

// Dialer dials addresses of the configuration from the present boot of any host of the Network.
func (c *Cluster) Dialer(host string) func(context.Context, string) (net.Conn, error) {
	return c.dialer(host)
}

// dialer dials as the present boot of a host does.
func (c *Cluster) dialer(host string) func(context.Context, string) (net.Conn, error) {
	dial := c.Net.Host(host).Dialer()
	return func(ctx context.Context, address string) (net.Conn, error) { return dial(ctx, c.translate(address)) }
}

// translated is a raft stream layer that dials addresses of the configuration.
type translated struct {
	raft.StreamLayer
	c *Cluster
}

// Dial implements raft.StreamLayer.
func (l translated) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	return l.StreamLayer.Dial(raft.ServerAddress(l.c.translate(string(address))), timeout)
}

// stream makes a raft stream layer a replica's.
type stream struct{ translated }

// Dial implements replica.StreamLayer.
func (s stream) Dial(address string, timeout time.Duration) (net.Conn, error) {
	return s.translated.Dial(raft.ServerAddress(address), timeout)
}

// StartAll starts all servers.
func (c *Cluster) StartAll() {
	for _, name := range c.Config.Lock.Servers {
		c.StartServer(name)
	}
}

// StartServer starts a server that is down, on the disk that it had.
func (c *Cluster) StartServer(name string) {
	c.t.Helper()
	if err := c.TryStartServer(name); err != nil {
		c.t.Fatalf("server %s: %v", name, err)
	}
}

// TryStartServer is StartServer for a disk that the server may refuse, which is the error.
func (c *Cluster) TryStartServer(name string) error {
	c.t.Helper()
	c.awaitReaped(name)
	c.mu.Lock()
	defer c.mu.Unlock()
	h := c.servers[name]
	if h.server != nil {
		c.t.Fatalf("server %s runs already", name)
	}

	if h.config == nil || c.Config.IsServer(name) {
		h.config = c.Config
	}
	c.listenAt(name)
	host := c.Net.Host(name)
	host.Start()
	core, err := host.Listen(":" + corePort)
	if err != nil {
		c.t.Fatalf("server %s: %v", name, err)
	}
	if c.wrapListener != nil {
		core = c.wrapListener(host, core)
	}
	layer, err := host.StreamLayer(":" + raftPort)
	if err != nil {
		c.t.Fatalf("server %s: %v", name, err)
	}

	daemon, node := h.boots == 0 && slices.Contains(c.opt.Daemons, name), c.nodes[name]
	s, err := h.open(c.withStores(h, server.Options{
		Cluster: h.config, Name: name, Core: core, Raft: stream{translated{layer, c}}, Dial: c.dialer(name),
		Insecure: true, Fencer: c.fencer(name), Log: c.opt.Log.With("host", name), Version: h.version(), Tune: c.tune,
		Level: h.level, AlertProgram: c.opt.AlertProgram, Node: func() bool { return daemon || node != nil && node.hasDaemon() },
		BootID: fmt.Sprintf("boot-%s-%d", name, h.boots), Container: new(bool), Machine: c.machineName(name), Seen: c.opt.Seen,
	}))
	if err != nil {
		host.Crash()
		return err
	}
	h.server = s
	return nil
}

// machineName returns what the processes of a machine have in place of its hardware.
func (c *Cluster) machineName(name string) string {
	if c.opt.Virtual {
		return host.SimulatedVM + name
	}
	return name
}

// version returns the release of the server's program.
func (h *serverHost) version() string {
	if h.level == 0 {
		return "sim"
	}
	return fmt.Sprintf("v1.%d.0", h.level)
}

// InstallLevel replaces the program on a server by one that knows a level. It runs from the next
// start on.
func (c *Cluster) InstallLevel(name string, level uint32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.servers[name].level = level
}

// KillServer ends a server's process at once, as SIGKILL does: what it has
// written stays on its disk, which can be proved after its next start.
func (c *Cluster) KillServer(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.killServer(name, (*replica.Memory).Crash)
}

// killServer kills a server that may be down already. crash returns what its disk holds
// afterwards. The caller holds mu.
func (c *Cluster) killServer(name string, crash func(*replica.Memory) *replica.Memory) {
	h := c.servers[name]
	if h.server == nil {
		return
	}
	s := h.server
	h.server = nil
	h.memory = crash(h.memory)
	c.Net.Host(name).Crash()
	c.reap(h, s)
}

// WipeServer ends a server's process and leaves its machine with an empty data folder.
func (c *Cluster) WipeServer(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.killServer(name, (*replica.Memory).Crash)
	c.servers[name].memory = c.servers[name].memory.Wipe()
}

// PowerOffServer ends a server's machine: its next start is another boot.
func (c *Cluster) PowerOffServer(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.killServer(name, (*replica.Memory).PowerCut)
	c.servers[name].boots++
	c.Net.Host(name).PowerOff()
}

// serverBoots returns how often the machine of a server has lost power; ok is false for other machines.
func (c *Cluster) serverBoots(name string) (boots int, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if h := c.servers[name]; h != nil {
		return h.boots, true
	}
	return 0, false
}

// incarnation returns the newest boot of a node, 0 for a server, which has no
// locks.
func (c *Cluster) incarnation(name string) uint64 {
	if n := c.Node(name); n != nil {
		return n.Incarnation()
	}
	return 0
}

func (c *Cluster) closeServer(s *server.Server) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	_ = s.Close(ctx) // a killed server need not end well
}

// ShutdownServer logs a server out cleanly and stops it.
func (c *Cluster) ShutdownServer(ctx context.Context, name string, force bool) error {
	s := c.Server(name)
	if err := s.Leave(ctx, force); err != nil {
		return err
	}
	c.endServer(name, s)
	return nil
}

// TerminateServer stops a server as SIGTERM does. shutdown says that its machine shuts down.
func (c *Cluster) TerminateServer(ctx context.Context, name string, shutdown bool) {
	s := c.Server(name)
	s.Stop(ctx, shutdown)
	c.endServer(name, s)
}

// endServer closes a server that has ended its service.
func (c *Cluster) endServer(name string, s *server.Server) {
	c.mu.Lock()
	if c.servers[name].server != s {
		// It was killed meanwhile. A second Close would wait on a mutex, and simulated time stands still during such a wait.
		c.mu.Unlock()
		return
	}
	c.servers[name].server = nil
	c.mu.Unlock()
	c.closeServer(s)
	c.Net.Host(name).Crash()
}

// Server returns a running server, nil if it is down or there is none of that
// name.
func (c *Cluster) Server(name string) *server.Server {
	c.mu.Lock()
	defer c.mu.Unlock()
	if h := c.servers[name]; h != nil {
		return h.server
	}
	return nil
}

// Master returns the name of the serving master with the highest term, "" if
// there is none.
func (c *Cluster) Master() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	name, term := "", uint64(0)
	for _, n := range slices.Sorted(maps.Keys(c.servers)) {
		if s := c.servers[n].server; s != nil && s.Serving() && s.Status().Term >= term {
			name, term = n, s.Status().Term
		}
	}
	return name
}

// AwaitMaster waits until a server serves and returns its name; it fails the
// test after limit.
func (c *Cluster) AwaitMaster(limit time.Duration) string {
	c.t.Helper()
	var name string
	c.Await(limit, "a master", func() bool {
		name = c.Master()
		return name != ""
	})
	return name
}

// checkTold fails the test if the library of a node that is being fenced because
// it expired still says that its locks are good (S5). One that was expired while it was alive learns it only then.
func (c *Cluster) checkTold(name string) {
	s := c.Server(c.Master())
	if s == nil {
		return
	}
	var expired uint64
	s.View(func(st *state.State) {
		if n, _ := st.Members().Node(name); n.State == member.Expired && !n.Fence.Alive {
			expired = n.Incarnation
		}
	})
	for _, cl := range c.Node(name).clients() {
		if told := cl.State(); cl.Incarnation() == expired && told < client.StateLost {
			c.t.Errorf("S5: incarnation %d of %s is expired and its library says %v", expired, name, told)
		}
	}
}

// Await waits until ok, looking ten times a second; it fails the test after
// limit.
func (c *Cluster) Await(limit time.Duration, what string, ok func() bool) {
	c.t.Helper()
	for deadline := time.Now().Add(limit); !ok(); time.Sleep(100 * time.Millisecond) {
		if time.Now().After(deadline) {
			c.t.Fatalf("waited %v in vain for %s%s", limit, what, c.describe())
		}
	}
}

// Node returns a node by name.
func (c *Cluster) Node(name string) *Node {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.nodes[name]
}

// NodeNames returns the names of the file system nodes.
func (c *Cluster) NodeNames() []string {
	var names []string
	if c.opt.Combined {
		names = c.serverNames()
	}
	for i := range c.opt.Nodes {
		names = append(names, fmt.Sprintf("n%d", i+1))
	}
	return names
}

// Close ends all nodes and servers and waits for them.
func (c *Cluster) Close() {
	for _, name := range c.NodeNames() {
		c.Node(name).die()
	}
	for _, name := range c.NodeNames() {
		c.Node(name).wait()
	}
	var closing sync.WaitGroup
	for name := range c.servers {
		if s := c.Server(name); s != nil {
			closing.Go(func() { c.closeServer(s) })
		}
	}
	closing.Wait()
	c.dying.Wait()
	c.Net.Close()
}

package gulmtest

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"sync"

	"lock_gulmd/client"
)

// Node is one simulated machine that uses locks. Boot switches it on, until its power is cut,
// it is killed, or its program ends.
type Node struct {
	// Name is the node's.
	Name string

	c *Cluster

	mu          sync.Mutex
	boots       int
	incarnation uint64
	numbers     map[uint64]uint64 // the Disk's number of the newest one to which the servers gave a number
	boot        *Boot
	cancel      context.CancelFunc // of the present boot
	done        chan struct{}      // closed when the present boot has ended
}

func newNode(c *Cluster, name string) *Node {
	return &Node{Name: name, c: c, numbers: map[uint64]uint64{}}
}

// Incarnation returns the Disk's number of the newest one that has logged in, 0 if none ever did.
func (n *Node) Incarnation() uint64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.incarnation
}

// left returns the Disk's name of an incarnation that the servers know.
func (n *Node) left(incarnation uint64) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	if number := n.numbers[incarnation]; number != 0 {
		incarnation = number
	}
	return nodeIDOf(Holder{Node: n.Name, Incarnation: incarnation})
}

// Up reports whether a boot is running.
func (n *Node) Up() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.done != nil && !isClosed(n.done)
}

func isClosed(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}

// Boot switches the node on and runs program in a new boot; ctx ends when the
// boot does. A node that is up is left alone, and false returned.
func (n *Node) Boot(program func(ctx context.Context, boot *Boot)) bool {
	serverBoots, combined := n.c.serverBoots(n.Name)
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.done != nil && !isClosed(n.done) {
		return false
	}

	n.c.Net.Host(n.Name).Start()
	// What earlier boots did not end cannot go on on a machine that boots.
	n.c.Disk.Fenced(n.Name, n.incarnation)

	n.boots++
	if combined {
		n.boots = serverBoots // both have one boot ID
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	n.cancel, n.done = cancel, done
	boot := &Boot{node: n, ctx: ctx, bootID: fmt.Sprintf("boot-%s-%d", n.Name, n.boots)}
	n.boot = boot

	go func() {
		defer close(done)
		defer cancel()
		program(ctx, boot)
		boot.closeClients()
	}()
	return true
}

// clients returns what the present boot has dialled.
func (n *Node) clients() []*client.Node {
	n.mu.Lock()
	boot := n.boot
	n.mu.Unlock()
	if boot == nil {
		return nil
	}
	boot.mu.Lock()
	defer boot.mu.Unlock()
	return slices.Clone(boot.clients)
}

// hasDaemon reports whether a node daemon has logged in since the machine has booted.
func (n *Node) hasDaemon() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.boot != nil && n.boot.ctx.Err() == nil && n.boot.daemon
}

// die ends the present boot without waiting: nothing of it acts any more.
func (n *Node) die() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.cancel != nil {
		n.cancel()
	}
}

// Kill ends the present boot as a crash of the machine does: silently.
func (n *Node) Kill() {
	n.die()
	n.c.Net.Host(n.Name).PowerOff()
	n.c.Disk.Died(n.Name, n.Incarnation())
}

// wait waits until the present boot has ended.
func (n *Node) wait() {
	n.mu.Lock()
	done := n.done
	n.mu.Unlock()
	if done != nil {
		<-done
	}
}

// Boot is one boot of a node.
type Boot struct {
	node   *Node
	ctx    context.Context // ends with the boot
	bootID string
	// numbers and daemon are guarded by the node's mu.
	numbers map[uint64]uint64
	daemon  bool // a node daemon has logged in

	mu      sync.Mutex
	clients []*client.Node
}

// Node returns the machine that boots.
func (l *Boot) Node() *Node { return l.node }

// Dial logs in with the real client library. The client is closed, without a
// logout, when the boot ends. change may change its configuration before.
func (l *Boot) Dial(ctx context.Context, change ...func(*client.Config)) (*client.Node, error) {
	cfg := l.config()
	for _, f := range change {
		f(&cfg)
	}
	cl, err := client.Dial(ctx, cfg)
	if err == nil {
		l.noteLogin(cl, client.Internal().Daemon(&cfg).RunDir != "")
	}
	return cl, err
}

func (l *Boot) config() client.Config {
	files := l.node.c.config()
	var servers []string
	for _, s := range files.Servers() {
		servers = append(servers, s.CoreAddr)
	}
	return client.Config{
		Cluster: files.Name, Node: l.node.Name, Servers: servers, BootID: l.bootID, Machine: l.node.c.machineName(l.node.Name), Process: "sim", Container: new(bool),
		Probes: []client.Probe{}, Dialer: l.node.c.dialer(l.node.Name), Log: l.node.c.opt.Log.With("host", l.node.Name),
		Socket: filepath.Join(l.node.c.runDir, "node.sock"),
	}
}

func (l *Boot) noteLogin(cl *client.Node, isDaemon bool) {
	l.node.mu.Lock()
	l.number(cl.Incarnation())
	l.daemon = l.daemon || isDaemon
	l.node.mu.Unlock()

	l.mu.Lock()
	defer l.mu.Unlock()
	l.clients = append(l.clients, cl)
}

// number returns the Disk's number of an incarnation of this boot. It is the one that the servers
// gave, unless they gave it to an earlier boot, too: they may have lost that login. The caller holds
// the node's mu.
func (l *Boot) number(given uint64) uint64 {
	if l.numbers[given] == 0 {
		if l.numbers == nil {
			l.numbers = map[uint64]uint64{}
		}
		l.numbers[given] = max(given, l.node.incarnation+1)
		l.node.incarnation = l.numbers[given]
		l.node.numbers[given] = l.numbers[given]
	}
	return l.numbers[given]
}

// holder returns the boot as the Disk knows it.
func (l *Boot) holder(cl *client.Node) Holder {
	l.node.mu.Lock()
	defer l.node.mu.Unlock()
	return Holder{Node: l.node.Name, Incarnation: l.number(cl.Incarnation())}
}

// Await returns while the machine is not paused, or with an error once the boot
// has ended. Call it before every act that a stopped machine could not do.
func (l *Boot) Await(ctx context.Context) error { return l.node.c.Net.Host(l.node.Name).Await(ctx) }

// closeClients closes what the boot opened.
func (l *Boot) closeClients() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, cl := range l.clients {
		_ = cl.Close() // the machine is off: no logout
	}
}

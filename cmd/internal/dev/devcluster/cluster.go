// Package devcluster runs the development cluster of "gulm_tool dev" and of package devtest: a localcluster whose lock servers,
// node daemons and fence agent are all the running binary. That binary must call RunPart first.
//
// A node is a node daemon with its jobs, and a fence kills both. The cluster uses mutual TLS, since any user of this host can
// reach a loopback address, and an administrator can make a lock server run any fence agent.
package devcluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"

	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/internal/service"
	"lock_gulmd/fence/agents"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/identity"
)

const (
	// MaxNodes bounds the processes that a mistyped number starts.
	MaxNodes = 32
	// stopLimit is how long the nodes, and then the lock servers, have to log out before they are killed.
	stopLimit = 5 * time.Second
	// settings: lock servers are killed to try a failover, and any number of nodes may fail together.
	settings = `heartbeat_rate = 2.0 fence_servers = "no" breaker_nodes = 0 breaker_percent = 100`
)

// Options describe a cluster. All are optional.
type Options struct {
	// Servers is 1, 3, 4 or 5, and Nodes 1 to MaxNodes. 0 means as many as Dir has, or else one.
	Servers, Nodes int
	// Dir keeps the cluster for the next Start. It must be missing, empty or a cluster's. "" is a temporary directory.
	Dir string
}

// Cluster is a running development cluster. Its methods may be called concurrently, except those for the same node.
type Cluster struct {
	*localcluster.Cluster
	dir     *directory
	janitor *janitor
	frozen  sync.Map // has the *localcluster.Process of each node daemon that Freeze has stopped
	// Stop cleans up. It may be called more than once, and always returns the first result.
	Stop func() error
}

// Start returns a cluster in which all lock servers vote and all nodes accept applications. ctx limits only the start. The error
// wraps gulmerr.ErrInvalid for bad options or an unusable Dir, and gulmerr.ErrInUse if another cluster has Dir.
func Start(ctx context.Context, opt Options) (*Cluster, error) {
	if err := (shape{cmp.Or(opt.Servers, 1), cmp.Or(opt.Nodes, 1)}).check(); err != nil {
		return nil, gulmerr.New(gulmerr.ErrInvalid, "%v", err)
	}
	dir, err := openDirectory(ctx, opt.Dir)
	if err != nil {
		return nil, err
	}
	c := &Cluster{dir: dir}
	c.Stop = sync.OnceValue(c.stop)
	if err = c.create(opt); err == nil {
		err = c.boot(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, c.Stop())
	}
	return c, nil
}

// create starts the janitor, and fills the directory.
func (c *Cluster) create(opt Options) error {
	m, err := c.dir.claim(shape{opt.Servers, opt.Nodes})
	if err != nil {
		return err
	}
	if c.janitor, err = startJanitor(c.dir); err != nil {
		return err
	}
	c.Cluster, err = localcluster.New(localcluster.Config{
		Dir: c.dir.short, Resume: m.Network, Name: "dev", TLS: true, Settings: settings,
		Servers: localcluster.Names("lk", m.Servers), Nodes: localcluster.Names("n", m.Nodes),
		Self:    []string{localcluster.ServerBinary, localcluster.NodeBinary, localcluster.AgentBinary},
		Devices: fmt.Sprintf("switch { agent = %q action = \"off\" }", localcluster.AgentBinary),
	})
	if err != nil {
		return err
	}
	m.Network = new(c.Network())
	return c.dir.save(m)
}

// boot starts all machines, and waits for them.
func (c *Cluster) boot(ctx context.Context) error {
	var servers []*localcluster.Process
	for _, name := range c.Servers {
		if err := c.startServer(name); err != nil {
			return err
		}
		servers = append(servers, c.Machine(name).Server())
	}
	if err := await(ctx, c.WaitReady, servers...); err != nil {
		return err
	}
	for _, name := range c.Nodes {
		if err := c.startNode(name); err != nil {
			return err
		}
	}
	for _, name := range c.Nodes {
		if err := c.awaitNode(ctx, name); err != nil {
			return err
		}
	}
	// After a power cut of this host nothing is granted until all nodes are accounted for.
	_, err := c.WaitStatus(ctx, "the recovery", func(s *gulmv1.StatusReply) bool { return !s.GetInDoubt() })
	return err
}

func (c *Cluster) startServer(name string) error {
	// A server suspects log loss if the path of its data changes. This one survives a move, and a new alias.
	data := fmt.Sprintf("/proc/self/fd/%d/data/%s", lockFile, name)
	return c.powerOn(name, name, c.Machine(name).ServerCommand("--data-dir", data))
}

// Failover kills the master, and starts it again when another server has taken over. It returns when all servers vote.
func (c *Cluster) Failover(ctx context.Context) error {
	if len(c.Servers) == 1 {
		return gulmerr.New(gulmerr.ErrInvalid, "the only lock server has no standby: set Options.Servers to 3")
	}
	old, err := c.Master(ctx)
	if err != nil {
		return err
	}
	c.Machine(old).Server().Kill()
	if _, err := c.Master(ctx); err != nil {
		return err
	}
	if err := c.startServer(old); err != nil {
		return err
	}
	return await(ctx, c.WaitReady, c.Machine(old).Server())
}

// powerOn starts the daemon of a machine, and tells the fence agent about it.
func (c *Cluster) powerOn(machine, name string, cmd *exec.Cmd) error {
	cmd.Env, cmd.Dir = daemonEnv(), "/"
	cmd.ExtraFiles = []*os.File{c.dir.lock} // the directory is in use until the last daemon has exited
	p, err := c.Machine(machine).Start(name, cmd)
	if err != nil {
		return err
	}
	return agents.WritePidfile(c.Path("pid"), machine, p.Pid())
}

// await calls wait, and cancels it if one of the processes exits. The error then has the end of its log.
func await(ctx context.Context, wait func(context.Context) error, needed ...*localcluster.Process) error {
	ctx, cancel := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel(nil)
	for _, p := range needed {
		watching.Go(func() {
			select {
			case <-p.Done():
				cancel(fmt.Errorf("%s has exited (%v): %s", p.Name, p.Cmd.ProcessState, localcluster.LastLine(p.Log())))
			case <-ctx.Done():
			}
		})
	}
	if err := wait(ctx); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}

// Directory returns the cluster's directory. Path may name it by an alias that exists only while the cluster runs.
func (c *Cluster) Directory() string { return c.dir.path }

// Variables returns the NAME=VALUE pairs with which applications use a node, and gulm_tool administers the cluster.
func (c *Cluster) Variables(node string) []string {
	admin := c.Cert(identity.Admin, localcluster.Admin)
	all := []string{
		"GULM_SOCKET=" + c.Machine(node).Socket(), "GULM_CONFIG=" + c.ConfigDir(),
		"GULM_TLS_CERT=" + admin.Cert, "GULM_TLS_KEY=" + admin.Key, "GULM_TLS_CA=" + admin.CA,
	}
	for _, name := range c.Nodes {
		all = append(all, "GULM_SOCKET_"+strings.ToUpper(name)+"="+c.Machine(name).Socket())
	}
	return all
}

// Environ returns this process's environment with Variables instead of its own GULM_ variables. Processes that keep it are
// killed when the cluster stops.
func (c *Cluster) Environ(node string) []string {
	return slices.Concat(environWithout("GULM_"), c.Variables(node), []string{c.janitor.mark})
}

// daemonEnv keeps the settings of a real installation from the daemons, and the daemons from the caller's systemd unit.
func daemonEnv() []string {
	return environWithout("GULM_", service.NotifyEnv+"=", service.ResultEnv+"=", "CREDENTIALS_DIRECTORY=")
}

func environWithout(prefixes ...string) []string {
	return slices.DeleteFunc(os.Environ(), func(entry string) bool {
		return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(entry, prefix) })
	})
}

// stop also cleans up after a start that has failed.
func (c *Cluster) stop() (err error) {
	if c.Cluster != nil && !c.dir.temporary {
		c.logOut()
	}
	if c.Cluster != nil {
		c.Close()
	}
	if c.janitor != nil {
		err = c.janitor.stop()
	}
	return errors.Join(err, c.dir.close())
}

// logOut stops the daemons cleanly, so that the next start need not wait for their sessions to expire. Those that do not
// stop in time are recovered then, as after a power cut.
func (c *Cluster) logOut() {
	_ = killUsers(c.Dir, c.janitor.mark) // the janitor tries again, and reports it
	for _, daemon := range []func(*localcluster.Machine) *localcluster.Process{(*localcluster.Machine).Node, (*localcluster.Machine).Server} {
		ctx, cancel := context.WithTimeout(context.Background(), stopLimit)
		var stopping sync.WaitGroup
		for _, name := range slices.Concat(c.Servers, c.Nodes) {
			if p := daemon(c.Machine(name)); p.Running() {
				stopping.Go(func() { _ = p.Stop(ctx) })
			}
		}
		stopping.Wait()
		cancel()
	}
}

package bench

import (
	"context"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/internal/tool"
)

// place says which lock servers a command uses.
type place struct {
	env *tool.Env
	// local starts servers for the command, with data below dir.
	local bool
	dir   string
	// installed gives those servers mutual TLS and node daemons. binaries replace the parts that this binary has, by name.
	installed bool
	binaries  map[string]string
	// node is the node to log in as without its node daemon.
	node string

	servers *localServers // if local
	login   func(i int) client.Config
}

// leaseTime is how long the locks of this program last if it fails on a cluster that others use.
const leaseTime = 5 * time.Minute

// localNodes is how many nodes a local cluster has.
const localNodes = 3

// addFlags adds the flags that choose the servers.
func (p *place) addFlags(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.BoolVar(&p.local, "local", false, "run three lock servers on this host for the measurement")
	flags.StringVar(&p.dir, "dir", "", "with --local: directory `DIR` for their data (default: the temporary directory)")
	flags.StringVar(&p.node, "node", "", "log in as the node `NAME`, without gulm_noded")
}

// use calls do when the servers can be used, with a context that ends with SIGINT or SIGTERM too.
func (p *place) use(ctx context.Context, nodes int, do func(context.Context) error) (err error) {
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	switch {
	case p.local && p.node != "":
		return tool.Usage("--local and --node are mutually exclusive")
	case p.local:
		cfg := localcluster.Config{Nodes: localcluster.Names("n", nodes), TLS: p.installed, Binaries: p.binaries}
		if p.servers, err = startServers(ctx, p.dir, cfg); err != nil {
			return err
		}
		defer func() {
			if closeErr := p.servers.Close(); err == nil {
				err = closeErr
			}
		}()
		p.login = p.servers.login
		if p.installed {
			p.login = p.servers.daemonLogin
			if err := p.servers.startDaemons(ctx); err != nil {
				return err
			}
		}
	case p.node != "":
		cfg, err := p.direct()
		if err != nil {
			return err
		}
		p.login = func(int) client.Config { return cfg }
	default:
		p.login = func(int) client.Config { return client.Config{} }
	}
	return do(ctx)
}

// direct returns the settings to log in without the node daemon. If this process fails, the
// machine is not fenced.
func (p *place) direct() (client.Config, error) {
	c, err := p.env.Cluster()
	if err != nil {
		return client.Config{}, err
	}
	if c.Name == "" {
		return client.Config{}, tool.Usage("--node needs the name of the cluster: give --config, or a certificate")
	}
	cfg := client.Config{Cluster: c.Name, Node: p.node, Unimportant: true}
	for _, s := range c.Servers {
		cfg.Servers = append(cfg.Servers, s.Address)
	}
	if p.env.Cert != "" {
		cfg.TLS, err = client.TLSFiles(p.env.Cert, p.env.Key, p.env.CA)
	}
	return cfg, err
}

// service returns lock_gulmd as the callers of a load use it.
func (p *place) service(how options) *gulm {
	g := &gulm{config: p.login, wait: how.wait, ranges: how.ranges}
	if !p.local {
		g.join.Policy, g.join.Lease = client.PolicyLease, leaseTime // no machine is fenced for a measurement
	} else if !p.installed {
		g.network = &network{}
	}
	if how.cache {
		g.join.Cache = &client.Cache{}
	}
	return g
}

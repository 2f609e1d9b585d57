package config

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/gulm_tool/internal/cert"
	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/timing"
)

// ServerAddCommand builds "gulm_tool server add".
func ServerAddCommand(env *tool.Env) *cobra.Command {
	c := &configurer{env: env, cure: "name 1, 3, 4 or 5 lock servers in all, and the fence devices of new machines, as in --fence rackpdu port=4"}
	machines := &machineArgs{env: env}
	serverOnly := false
	cmd := machines.addFlags(c.addFlags(&cobra.Command{
		Use:     "add NAME ADDRESS",
		Example: "  gulm_tool server add lk4 192.0.2.14 --fence rackpdu port=4",
		Short:   "Add lock servers to the running cluster",
		Long: `Adds lock servers. Start each with an empty data directory and its own certificate; it gets a vote
once it has caught up. A host that is already a node needs neither ADDRESS nor --fence.

In the directory of the cluster's CA, or with --config naming it, the command also issues the
certificates and writes NAME.bundle for "gulm_tool join". A new host with a fence method, or in a
leases-only cluster, also runs the node daemon, unless --server-only is given.

A cluster has 1, 3, 4 or 5 lock servers, so to grow from one to three, name both new servers in one
command.`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			nodes, err := machines.parse(args)
			if err != nil {
				return err
			}
			var names []string
			for i := range nodes {
				names = append(names, nodes[i].Name)
			}
			return c.edit(cmd.Context(), comment("add lock server", names), func(src ccs.Source) (ccs.Source, error) {
				src, c.added, err = addServers(src, nodes, serverOnly)
				return src, err
			})
		},
	}))
	cmd.Flags().BoolVar(&serverOnly, "server-only", false, "the bundles of new hosts have no node daemon")
	return cmd
}

// addServers adds machines to the lock servers, and to the nodes if they are none yet. It also returns their new roles.
func addServers(src ccs.Source, machines []ccs.Node, serverOnly bool) (_ ccs.Source, roles []cert.Machine, _ error) {
	src.Closed = true
	config, err := ccs.Parse(src)
	if err != nil {
		return src, nil, err
	}
	var names []string
	for i := range machines {
		x := &machines[i]
		names = append(names, x.Name)
		n, known := config.Node(x.Name)
		mayLock := len(x.Methods) > 0 || !known && config.LeasesOnly()
		roles = append(roles, cert.Machine{Name: x.Name, Server: true, Node: !serverOnly && mayLock})
		switch {
		case !known && len(x.Interfaces) == 0:
			return src, nil, fmt.Errorf("%s is not a node, so its address is needed, too%s", x.Name, config.DidYouMean(x.Name))
		case !known:
			if src, err = ccs.AddNode(src, *x); err != nil {
				return src, nil, err
			}
		case len(x.Methods) > 0 || len(x.Interfaces) > 0 && !slices.Contains(n.Addrs, x.Interfaces[0].Addr):
			return src, nil, fmt.Errorf("%s is a node already, with the address %s and its own fence methods: leave out --fence and the address", x.Name, n.Address())
		}
	}
	src, err = ccs.AddServers(src, names...)
	return src, roles, err
}

// ServerRemoveCommand builds "gulm_tool server remove".
func ServerRemoveCommand(env *tool.Env) *cobra.Command {
	c := &configurer{env: env, cure: "leave 1, 3, 4 or 5 lock servers: to replace one, add the new one first; from three to one, remove two at once"}
	return c.addFlags(&cobra.Command{
		Use:     "remove NAME...",
		Example: "  gulm_tool server remove lk4 lk5",
		Short:   "Remove lock servers from the running cluster",
		Long: `Removes lock servers. Each hands over its work, leaves the cluster and exits. Its host is not fenced
and remains a node; see "gulm_tool node remove". A witness without a fence method is removed entirely.
The certificate stays valid; see "gulm_tool cert revoke".

A cluster has 1, 3, 4 or 5 lock servers, so to shrink from three to one, name two servers in one
command.`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return c.edit(cmd.Context(), comment("remove lock server", args), func(src ccs.Source) (ccs.Source, error) {
				return ccs.RemoveServers(src, args...)
			})
		},
	})
}

// ServerMoveCommand builds "gulm_tool server move".
func ServerMoveCommand(env *tool.Env) *cobra.Command {
	c := &configurer{env: env}
	return c.addFlags(&cobra.Command{
		Use:     "move NAME ADDRESS",
		Example: "  gulm_tool server move lk2 192.0.2.42",
		Short:   "Change the address of a lock server",
		Long: `Changes a lock server's address and waits until that server has received the change. Then restart it
at the new address; until then it keeps serving at the old one. If it is down, or already has the new
address, first install its updated bundle with "gulm_tool join".`,
		Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			return c.moveServer(cmd.Context(), args[0], args[1])
		},
	})
}

func (c *configurer) moveServer(ctx context.Context, name, address string) error {
	to, err := netip.ParseAddr(address)
	if err != nil {
		return tool.Usage("%q is not an IP address%s", address, portHint(address))
	}
	var server tool.Server // at either address
	var notice time.Duration
	version, err := c.editTo(ctx, fmt.Sprintf("move lock server %s to %s", name, to), func(src ccs.Source) (ccs.Source, error) {
		src.Closed = true
		config, err := ccs.Parse(src)
		if err != nil {
			return src, err
		}
		for _, s := range config.Servers() {
			if s.Name == name {
				_, port, _ := net.SplitHostPort(s.CoreAddr)
				server = tool.Server{Name: name, Address: s.CoreAddr + "," + net.JoinHostPort(to.String(), port)}
			}
		}
		if len(config.Lock.Servers) == 1 { // nodes learn the address with their next heartbeat, or never
			notice = config.Lock.HeartbeatRate * 3 / 2
		}
		return ccs.MoveServer(src, name, to)
	})
	if err != nil {
		return err
	}

	var next string
	switch status := c.learned(ctx, server, version); {
	case status == nil:
		next = "lock server %s does not know it: join it with its updated bundle, then start it at its new address\n"
	case runsAt(status, to):
		next = "lock server %s already runs at its new address\n"
	default:
		timing.Sleep(ctx, notice)
		next = "restart lock server %s at its new address now\n"
	}
	_, err = fmt.Fprintf(c.messages(), next, name)
	return err
}

// learned waits until a lock server uses a version of the configuration: restarted earlier, it would listen at
// its old address again. It returns its status, nil if the server does not answer.
func (c *configurer) learned(ctx context.Context, server tool.Server, version uint64) *gulmv1.StatusReply {
	ctx, cancel := c.env.Limit(ctx)
	defer cancel()
	for {
		status, err := c.cluster.Status(ctx, server)
		if err != nil || status.GetConfiguration() >= version {
			return status
		}
		if !timing.Sleep(ctx, learnPause) {
			return nil
		}
	}
}

// runsAt reports whether the server that gave a status answers at an address.
func runsAt(status *gulmv1.StatusReply, address netip.Addr) bool {
	return slices.ContainsFunc(status.GetServers(), func(s *gulmv1.ServerStatus) bool {
		return s.GetName() == status.GetServer() && slices.Contains(host.EndpointHosts(s.GetAddress()), address.String())
	})
}

// learnPause is the time between two questions whether a server knows a new version.
const learnPause = 100 * time.Millisecond

// portHint says how to change a port if an address has one.
func portHint(address string) string {
	if !strings.Contains(address, ":") {
		return ""
	}
	return ": ports are changed with gulm_tool config apply DIR"
}

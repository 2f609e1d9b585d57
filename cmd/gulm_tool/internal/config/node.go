package config

import (
	"fmt"

	"github.com/spf13/cobra"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/gulm_tool/internal/cert"
	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// nodeSubcommands has a builder for each command below "node".
var nodeSubcommands = []func(*tool.Env) *cobra.Command{
	nodeAddCommand, nodeRemoveCommand, nodeForgetCommand, nodeRenameCommand, nodeDrainCommand, nodeResumeCommand,
}

// NodeCommand builds "gulm_tool node".
func NodeCommand(env *tool.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "node",
		Example: "  gulm_tool node add fs04 192.0.2.24 --fence rackpdu port=7",
		Short:   "List, add, remove, rename or drain nodes",
		Long: `Changes the nodes of the running cluster without affecting other nodes. Each change but a drain
creates a new version of the configuration; see "gulm_tool config".`,
	}
	return tool.Group(cmd, env, nodeSubcommands)
}

func nodeAddCommand(env *tool.Env) *cobra.Command {
	c := &configurer{env: env, cure: "give the node its fence devices, as in --fence rackpdu port=7; gulm_tool config show has their names"}
	machines := &machineArgs{env: env}
	return machines.addFlags(c.addFlags(&cobra.Command{
		Use:     "add NAME ADDRESS",
		Example: "  gulm_tool node add fs04 192.0.2.24 --fence bmc ip=192.0.2.124 passwd=-",
		Short:   "Add a node",
		Long: `Adds a node with its address and fence devices. Each --fence names a device from fence.ccs and is
followed by this node's parameters. Several are tried in the order given. For a second power supply,
add its outlet to the method with --and DEVICE. The nodes of a leases-only cluster have no methods.

In the directory of the cluster's CA, or with --config naming it, the command also issues the node's
certificate and writes NAME.bundle for "gulm_tool join".

If the node exists with this address and these methods, the command succeeds, and only writes a
missing bundle. If it exists with others, the command names the differences and fails.

Other local users may be able to see the command line. With passwd=- the password is prompted for,
or read from the next line of standard input.`,
		Args: cobra.MinimumNArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			nodes, err := machines.parse(args)
			if err != nil {
				return err
			}
			if len(nodes) != 1 || len(nodes[0].Interfaces) == 0 {
				return tool.Usage("want the name of one node, and its IP address")
			}
			c.added = []cert.Machine{{Name: nodes[0].Name, Node: true}}
			return c.addNode(cmd.Context(), nodes[0])
		},
	}))
}

func nodeRemoveCommand(env *tool.Env) *cobra.Command {
	c := &configurer{env: env}
	return c.addFlags(&cobra.Command{
		Use:     "remove NAME...",
		Example: "  gulm_tool node remove fs04",
		Short:   "Remove logged-out nodes",
		Long: `Removes nodes from the configuration and from the lock servers' records. The command is rejected for
a node that is logged in or still has locks or journals. Its fence devices and certificate are left
in place; see "gulm_tool config apply" and "gulm_tool cert revoke".`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return c.edit(cmd.Context(), comment("remove node", args), func(src ccs.Source) (_ ccs.Source, err error) {
				for _, name := range args {
					if src, err = ccs.RemoveNode(src, name); err != nil {
						return src, err
					}
				}
				return src, nil
			})
		},
	})
}

func nodeForgetCommand(env *tool.Env) *cobra.Command {
	c := &configurer{env: env}
	return c.addFlags(&cobra.Command{
		Use:     "forget NAME...",
		Example: "  gulm_tool node forget web-17",
		Short:   "Delete the records of nodes that are not in the configuration",
		Long: `Deletes the lock servers' records of hosts that logged in through a pattern in unfenced = [...] and
will not return. They must be logged out.`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			now, err := c.fetchOne(cmd.Context(), 0)
			if err != nil {
				return err
			}
			_, err = c.apply(cmd.Context(), &gulmv1.ConfigureRequest{
				Base: now.GetVersion().GetVersion(), Files: now.GetFiles(), Forget: args, Comment: comment("forget node", args),
			})
			return err
		},
	})
}

func nodeRenameCommand(env *tool.Env) *cobra.Command {
	c := &configurer{env: env}
	return c.addFlags(&cobra.Command{
		Use:     "rename NAME TO",
		Example: "  gulm_tool node rename fs04 web1",
		Short:   "Rename a logged-out node",
		Long: `Renames a node in the configuration. It must be logged out, and needs a certificate with the new
name before its next login. Lock servers cannot be renamed.`,
		Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			return c.edit(cmd.Context(), fmt.Sprintf("rename node %s to %s", args[0], args[1]), func(src ccs.Source) (ccs.Source, error) {
				return ccs.RenameNode(src, args[0], args[1])
			})
		},
	})
}

// comment returns the text for the history of a change of several machines.
func comment(did string, names []string) string {
	for i, name := range names {
		if i > 0 {
			did += ","
		}
		did += " " + name
	}
	return did
}

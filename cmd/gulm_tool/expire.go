package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/text"
)

func expireCommand(env *tool.Env) *cobra.Command {
	reason, yes := "", false
	cmd := &cobra.Command{
		Use:     "expire NODE --reason TEXT",
		Example: "  gulm_tool expire fs01 --reason \"hangs since 12:40, ticket 311\"",
		Aliases: []string{"forceexpire"},
		Short:   "Declare a logged-in node failed, so that it is fenced",
		Long: `Expires NODE even if it still sends heartbeats, for example because it hangs. Its locks are
retained until it has been fenced. You are asked to type the node's name unless --yes is given.
In a leases-only cluster, its jobs are killed and the end of its leases takes the place of the fence.

Use it also for a dead machine that is still logged in, such as one that does not boot after a power
failure. The cluster then fences it without waiting for fence_start_delay.

A watchdog that is suspended for "gulm_tool fence pause" fences nothing. The command says so if the
node has no other fence method. Resume fencing first, because an expired node cannot resume it.`,
		Args: cobra.RangeArgs(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			if strings.TrimSpace(reason) == "" {
				return tool.Usage("--reason is required: it is recorded with the fence")
			}
			if len(args) == 2 && cmd.CalledAs() != "forceexpire" {
				return tool.Usage("name one node, not %d", len(args))
			}
			host, args, err := cutHost(env, args)
			if err != nil {
				return err
			}
			return expire(cmd.Context(), env, host, args[0], reason, yes)
		},
	}
	cmd.Flags().StringVar(&reason, "reason", "", "`TEXT` to record as the reason (required)")
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	return cmd
}

func expire(ctx context.Context, env *tool.Env, host []string, node, reason string, sure bool) error {
	c, err := env.Cluster(host...)
	if err != nil {
		return err
	}
	if !sure {
		if err := confirmExpiry(ctx, env, c, node); err != nil {
			return fmt.Errorf("expire %s: %w", node, err)
		}
	}
	ctx, cancel := env.Limit(ctx)
	defer cancel()

	outcome, warning := "", ""
	err = c.Master(ctx, tool.Call{Do: func(ctx context.Context, conn *grpc.ClientConn) error {
		_, err := gulmv1.NewAdminServiceClient(conn).ForceExpire(ctx, &gulmv1.ForceExpireRequest{Node: node, Reason: reason, Operator: tool.Operator()})
		if err == nil && isLeasesOnly(ctx, gulmv1.NewAdminServiceClient(conn)) {
			outcome = "loses its locks when its leases expire"
		}
		if err == nil {
			n := askForNode(ctx, conn, node)
			outcome, warning = cmp.Or(outcome, afterExpiry(n)), whyUnfenceable(n)
		}
		return err
	}})
	switch {
	case errors.Is(err, gulmerr.ErrWrongState):
		err = &tool.Advised{Err: err, Advice: "only a logged-in node can be expired; see gulm_tool nodeinfo " + text.Operands(node)}
	case errors.Is(err, gulmerr.ErrUnknownNode):
		err = &tool.Advised{Err: err, Advice: "only a logged-in node can be expired; gulm_tool node list shows all names and who is logged in"}
	}
	if err != nil {
		return fmt.Errorf("expire %s: %w", node, tool.Doubtful(err, node))
	}

	if env.JSON {
		return env.PrintJSON(expiredJSON{node, reason, true, warning})
	}
	if warning != "" {
		_, err = fmt.Fprintf(env.Stdout, "%s is expired\nWARNING: %s\n", node, warning)
		return err
	}
	_, err = fmt.Fprintf(env.Stdout, "%s is expired and %s; gulm_tool status shows the progress\n", node, outcome)
	return err
}

// whyUnfenceable returns the warning for a node that only its withdrawn watchdog could fence, "" for any other.
func whyUnfenceable(n *gulmv1.Node) string {
	if !hasWithdrawn(n) || !n.GetOnlyWatchdog() || n.GetNoAgents() {
		return ""
	}
	return fmt.Sprintf("%s cannot be fenced: it has suspended its watchdog for a pause of fencing, and has no other fence method. "+
		"Its locks stay retained until you reboot it, or power it off and run gulm_tool ack %s", tool.Line(n.GetName()), text.Operands(n.GetName()))
}

// afterExpiry says what happens next to an expired node in a cluster with fencing.
func afterExpiry(n *gulmv1.Node) string {
	switch {
	case n.GetNoAgents():
		return tool.WithoutAgents(n)
	case n.GetNoFenceMethod():
		return "has no fence method"
	case n.GetNeededForQuorum():
		return "is not fenced while its lock server is needed for quorum"
	case n.GetServer(): // only the fence itself finds out whether the others can store the log without it
		return "is fenced once the other lock servers have a quorum without it"
	}
	return "will be fenced"
}

// askForNode returns a node as a server lists it, nil if it does not.
func askForNode(ctx context.Context, conn *grpc.ClientConn, node string) *gulmv1.Node {
	reply, _ := gulmv1.NewCoreServiceClient(conn).Nodes(ctx, &gulmv1.NodesRequest{Node: node}) // only a message depends on it
	for _, n := range reply.GetNodes() {
		if n.GetName() == node {
			return n
		}
	}
	return nil
}

// isLeasesOnly reports whether a server says that its cluster never fences.
func isLeasesOnly(ctx context.Context, admin gulmv1.AdminServiceClient) bool {
	reply, _ := admin.Timeouts(ctx, &gulmv1.TimeoutsRequest{}) // only a message depends on it
	return reply.GetClusterLeaseMs() > 0
}

// confirmExpiry makes the operator type the name of a node that is logged in.
func confirmExpiry(ctx context.Context, env *tool.Env, c *tool.Cluster, node string) error {
	if err := c.CheckAdmin("ForceExpire"); err != nil {
		return err
	}
	shown, err := lookUpNode(ctx, env, c, node)
	if err != nil || shown == nil { // the master could not expire it either, or will say that there is no such node
		return err
	}

	out := env.Stdout
	if env.JSON {
		out = env.Stderr
	}
	if warning := whyUnfenceable(shown); warning != "" {
		fmt.Fprintf(out, "WARNING: %s.\n", warning)
	}
	if err := tool.ConfirmCutOff(env.Stdin, out, node, shown); err != nil {
		return err
	}
	now, err := lookUpNode(ctx, env, c, node) // the question may have been open during a reboot
	if err == nil && now.GetIncarnation() != shown.GetIncarnation() {
		err = gulmerr.New(gulmerr.ErrCanceled, "it has logged in again meanwhile: nothing was done")
	}
	return err
}

// lookUpNode returns a node as the master lists it, nil if it does not.
func lookUpNode(ctx context.Context, env *tool.Env, c *tool.Cluster, node string) (*gulmv1.Node, error) {
	ctx, cancel := env.Limit(ctx)
	defer cancel()
	nodes, err := c.Nodes(ctx)
	if i := slices.IndexFunc(nodes, func(n *gulmv1.Node) bool { return n.GetName() == node }); i >= 0 {
		return nodes[i], err
	}
	return nil, err
}

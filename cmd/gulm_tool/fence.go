package main

import (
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
)

// fenceSubcommands has a builder for each command below "fence".
var fenceSubcommands = []func(*tool.Env) *cobra.Command{
	fenceListCommand,
	pauseCommand,
	rehearseCommand,
	resumeCommand,
	fenceShowCommand,
}

func fenceCommand(env *tool.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "fence",
		Example: "  gulm_tool fence list",
		Short:   "Show fences, test fence devices, pause or resume fencing",
		Long: `Shows pending and past fences, tests fence devices, and pauses or resumes automatic expiry and
fencing. During a pause the locks of failed nodes stay held; "gulm_tool expire" and "gulm_tool ack"
still work.`,
	}
	return tool.Group(cmd, env, fenceSubcommands)
}

func pauseCommand(env *tool.Env) *cobra.Command {
	reason := ""
	cmd := &cobra.Command{
		Use:     "pause --reason TEXT",
		Example: "  gulm_tool fence pause --reason \"new firmware for switch 2\"",
		Short:   "Pause automatic expiry and fencing",
		Long: `Pauses automatic expiry and fencing until "gulm_tool fence resume", for example during network
maintenance. If a node fails during the pause, its locks stay held. You can still expire a node
manually.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if strings.TrimSpace(reason) == "" {
				return tool.Usage("--reason is required: it is recorded")
			}

			err := callMaster(cmd.Context(), env, false, func(ctx context.Context, admin gulmv1.AdminServiceClient) error {
				_, err := admin.PauseFencing(ctx, &gulmv1.PauseFencingRequest{Reason: reason, Operator: tool.Operator()})
				return err
			})
			if err != nil {
				return fmt.Errorf("pause fencing: %w", err)
			}
			return printPause(env, true)
		},
	}
	cmd.Flags().StringVar(&reason, "reason", "", "`TEXT` to record as the reason (required)")
	return cmd
}

func resumeCommand(env *tool.Env) *cobra.Command {
	yes := false
	cmd := &cobra.Command{
		Use:     "resume",
		Example: "  gulm_tool fence resume",
		Short:   "Resume automatic expiry and fencing",
		Long: `Resumes automatic expiry and fencing. Every missing node is then expired and fenced, however many
there are. If any node is missing, you are asked to type the cluster's name unless --yes is given.

The lock servers also pause fencing automatically when too many nodes disappear at once
(breaker_nodes, breaker_percent and breaker_window in cluster.ccs). That pause ends when the nodes
return.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if !yes {
				if err := confirmResume(cmd.Context(), env); err != nil {
					return fmt.Errorf("resume fencing: %w", err)
				}
			}
			err := callMaster(cmd.Context(), env, false, func(ctx context.Context, admin gulmv1.AdminServiceClient) error {
				_, err := admin.ResumeFencing(ctx, &gulmv1.ResumeFencingRequest{Operator: tool.Operator()})
				return err
			})

			if errors.Is(err, gulmerr.ErrNotPending) {
				err = &tool.Advised{Err: err, Advice: "see gulm_tool status"}
			}
			if err != nil {
				return fmt.Errorf("resume fencing: %w", err)
			}
			return printPause(env, false)
		},
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	return cmd
}

// confirmResume makes the operator type the cluster's name if nodes will be fenced when the pause
// ends. They may still run: what made them vanish may be a broken switch.
func confirmResume(ctx context.Context, env *tool.Env) error {
	var status *gulmv1.StatusReply
	err := callMaster(ctx, env, false, func(ctx context.Context, admin gulmv1.AdminServiceClient) (err error) {
		status, err = admin.Status(ctx, &gulmv1.StatusRequest{})
		return err
	})
	if err != nil {
		return err // the master could not resume fencing either
	}

	nodes := slices.Clone(status.GetBreaker().GetMissingNodes())
	for _, f := range agentFences(status) {
		nodes = append(nodes, f.GetNode())
	}
	if !status.GetBreaker().GetPaused() || len(nodes) == 0 {
		return nil
	}
	slices.Sort(nodes)
	nodes = slices.Compact(nodes)

	w := env.Stdout
	if env.JSON {
		w = env.Stderr
	}
	fmt.Fprintf(w, "Fencing is paused: %s.\n%s will be fenced, although they may still run: %s.\n",
		tool.Line(status.GetBreaker().GetReason()), tool.Count(uint64(len(nodes)), "node"), tool.Line(strings.Join(nodes, ", ")))
	answer, err := tool.AskName(env.Stdin, w, "cluster")
	if err == nil && answer != status.GetCluster() {
		err = gulmerr.New(gulmerr.ErrCanceled, "not confirmed: automatic fencing stays paused; --yes does not ask")
	}
	return err
}

// callMaster makes a call to the master's admin service. again says whether it may be repeated after an error
// that leaves its outcome open.
func callMaster(ctx context.Context, env *tool.Env, again bool, do func(context.Context, gulmv1.AdminServiceClient) error) error {
	c, err := env.Cluster()
	if err != nil {
		return err
	}
	ctx, cancel := env.Limit(ctx)
	defer cancel()
	return c.Master(ctx, tool.Call{Again: again, Do: func(ctx context.Context, conn *grpc.ClientConn) error {
		return do(ctx, gulmv1.NewAdminServiceClient(conn))
	}})
}

// read makes a call on the master, or on another lock server if there is none.
func read(ctx context.Context, env *tool.Env, do func(context.Context, gulmv1.AdminServiceClient) error) error {
	c, err := env.Cluster()
	if err != nil {
		return err
	}
	ctx, cancel := env.Limit(ctx)
	defer cancel()
	return c.Master(ctx, tool.Call{Again: true, Standby: true, Do: func(ctx context.Context, conn *grpc.ClientConn) error {
		return do(ctx, gulmv1.NewAdminServiceClient(conn))
	}})
}

func printPause(env *tool.Env, paused bool) error {
	if env.JSON {
		return env.PrintJSON(pausedJSON{paused})
	}
	text := "automatic fencing is resumed"
	if paused {
		text = "automatic fencing is paused until gulm_tool fence resume"
	}
	_, err := fmt.Fprintln(env.Stdout, text)
	return err
}

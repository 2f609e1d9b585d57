package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/diagnosis"
)

func pauseCommand(env *tool.Env) *cobra.Command {
	reason := ""
	cmd := &cobra.Command{
		Use:     "pause --reason TEXT",
		Example: "  gulm_tool fence pause --reason \"new firmware for switch 2\"",
		Short:   "Pause automatic expiry and fencing",
		Long: `Pauses automatic expiry and fencing until "gulm_tool fence resume", for example during network
maintenance. If a node fails during the pause, its locks stay held. You can still expire a node
manually, but fence_watchdog cannot fence a node that has suspended its watchdog.

Nodes suspend their watchdogs and keep feeding them, so that an outage does not reset them. The
command waits for that until --timeout, and then names the nodes that will still reset, such as those
that are cut off. Fencing is paused in that case too, but the exit status is 5.

Applications on a node that is cut off still lose their locks, leases still end, and sbd still
resets a machine that loses its disks. A node still resets if a probe fails there, or if an
application with FenceNode exits without a logout.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if strings.TrimSpace(reason) == "" {
				return tool.Usage("--reason is required: it is recorded")
			}

			ctx, cancel := env.Limit(cmd.Context())
			defer cancel()
			err := callMaster(ctx, env, false, func(ctx context.Context, admin gulmv1.AdminServiceClient) error {
				_, err := admin.PauseFencing(ctx, &gulmv1.PauseFencingRequest{Reason: reason, Operator: tool.Operator()})
				if err == nil && isLeasesOnly(ctx, admin) {
					warn(env, "this cluster has leases only, so the pause protects no job: leases still expire")
				}
				return err
			})
			if err != nil {
				return fmt.Errorf("pause fencing: %w", err)
			}
			return reportPause(ctx, env)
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
		Long: `Resumes automatic expiry and fencing. Missing nodes get one expiry time to reconnect, and are then
expired and fenced. If any node is missing, you are asked to type the cluster's name unless --yes
is given. If fencing is not paused, the command succeeds and changes nothing.

Nodes resume the watchdogs that they have suspended. The command waits for that until --timeout, and
then names the nodes that have not, because fence_watchdog cannot fence them. Fencing is resumed in
that case too, but the exit status is 5.

The lock servers also pause fencing automatically when too many nodes disappear at once
(breaker_nodes, breaker_percent and breaker_window in cluster.ccs). That pause suspends no watchdog,
and ends when the nodes return. If you end it, all missing nodes are fenced at once.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if !yes {
				if err := confirmResume(cmd.Context(), env); err != nil {
					return fmt.Errorf("resume fencing: %w", err)
				}
			}
			ctx, cancel := env.Limit(cmd.Context())
			defer cancel()
			err := callMaster(ctx, env, false, func(ctx context.Context, admin gulmv1.AdminServiceClient) error {
				_, err := admin.ResumeFencing(ctx, &gulmv1.ResumeFencingRequest{Operator: tool.Operator()})
				return err
			})

			notPaused := errors.Is(err, gulmerr.ErrNotPending)
			if err != nil && !notPaused {
				return fmt.Errorf("resume fencing: %w", err)
			}
			return reportResume(ctx, env, notPaused)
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
	for _, w := range status.GetWaits() { // after a loss of quorum they are not missing, but have time to boot
		if w.GetKind() == string(diagnosis.KindNotReturned) {
			nodes = append(nodes, w.GetNode())
		}
	}
	if !status.GetBreaker().GetPaused() || len(nodes) == 0 || status.GetClusterLeaseMs() > 0 {
		return nil
	}
	slices.Sort(nodes)
	nodes = slices.Compact(nodes)
	if err := checkAdmin(env, "ResumeFencing"); err != nil {
		return err
	}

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

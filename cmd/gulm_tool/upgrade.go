package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// upgradeSubcommands has a builder for each command below "upgrade".
var upgradeSubcommands = []func(*tool.Env) *cobra.Command{upgradeStatusCommand, upgradeHoldCommand, upgradeFinishCommand}

func upgradeCommand(env *tool.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "upgrade",
		Example: "  gulm_tool upgrade status",
		Short:   "Show, hold or finish a rolling upgrade",
		Long: `During a rolling upgrade, lock servers of two versions run together and each can still be
downgraded. The master finishes the upgrade once all lock servers have run the new version for ten
minutes. That enables the new features, and older versions are rejected from then on.`,
	}
	return tool.Group(cmd, env, upgradeSubcommands)
}

func upgradeStatusCommand(env *tool.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "status",
		Example: "  gulm_tool upgrade status",
		Short:   "Show lock server versions and upgrade progress",
		Long: `Shows the version of each lock server, and what the upgrade is waiting for. The exit status is 1 if
the cluster is too old for a rolling upgrade to the version of this gulm_tool.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			reply, err := askUpgrade(cmd.Context(), env)
			if err != nil {
				return err
			}
			if env.JSON {
				err = env.PrintJSON(wireJSON(reply))
			} else {
				err = printUpgrade(env.Stdout, reply)
			}
			return cmp.Or(err, checkRollingUpgrade(reply))
		},
	}
}

func upgradeHoldCommand(env *tool.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "hold",
		Example: "  gulm_tool upgrade hold",
		Short:   "Prevent the upgrade from finishing automatically",
		Long: `Prevents the upgrade from finishing automatically, so that lock servers can still be downgraded. The
hold survives a failover and lasts until "gulm_tool upgrade finish".`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			err := askMaster(cmd.Context(), env, true, func(ctx context.Context, c gulmv1.AdminServiceClient) error {
				_, err := c.HoldUpgrade(ctx, &gulmv1.HoldUpgradeRequest{Operator: tool.Operator()})
				return err
			})
			switch {
			case err != nil:
				return fmt.Errorf("hold the upgrade: %w", err)
			case env.JSON:
				return env.PrintJSON(heldJSON{true})
			}
			_, err = fmt.Fprintln(env.Stdout, "the upgrade is held until gulm_tool upgrade finish")
			return err
		},
	}
}

func upgradeFinishCommand(env *tool.Env) *cobra.Command {
	yes := false
	cmd := &cobra.Command{
		Use:     "finish",
		Example: "  gulm_tool upgrade finish",
		Short:   "Finish the upgrade now; downgrades are then impossible",
		Long: `Enables the features of the new version immediately. Lock servers cannot be downgraded afterwards.
The command is rejected while any lock server runs an older version. If no upgrade is under way, it
only releases a hold.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := finishUpgrade(cmd.Context(), env, yes); err != nil {
				return fmt.Errorf("finish the upgrade: %w", err)
			}
			return nil
		},
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation; this cannot be undone")
	return cmd
}

func finishUpgrade(ctx context.Context, env *tool.Env, sure bool) error {
	reply, err := askUpgrade(ctx, env)
	if err != nil {
		return err
	}
	if !sure && reply.GetNextLevel() != 0 && reply.GetObstacle() == "" {
		if err := checkAdmin(env, "FinishUpgrade"); err != nil {
			return err
		}
		w := env.Stdout
		if env.JSON {
			w = env.Stderr
		}
		fmt.Fprintf(w, "All lock servers run %s or newer. Afterwards none of them can be downgraded.\n\n", tool.Line(reply.GetNextVersion()))
		if err := tool.Confirm(env.Stdin, w, "finish the upgrade"); err != nil {
			return err
		}
	}

	// The master says what prevents it.
	request := &gulmv1.FinishUpgradeRequest{Operator: tool.Operator(), Level: reply.GetNextLevel()}
	err = askMaster(ctx, env, false, func(ctx context.Context, c gulmv1.AdminServiceClient) error {
		_, err := c.FinishUpgrade(ctx, request)
		return err
	})
	switch {
	case err != nil:
		return err
	case env.JSON:
		return env.PrintJSON(finishedJSON{cmp.Or(reply.GetNextLevel(), reply.GetLevel()), cmp.Or(reply.GetNextVersion(), reply.GetVersion())})
	case reply.GetNextLevel() == 0:
		_, err = fmt.Fprintln(env.Stdout, "the hold is released; no upgrade is under way")
		return err
	}
	_, err = fmt.Fprintf(env.Stdout, "the upgrade to %s is finished\n", tool.Line(reply.GetNextVersion()))
	return err
}

func askUpgrade(ctx context.Context, env *tool.Env) (reply *gulmv1.UpgradeReply, err error) {
	err = askMaster(ctx, env, true, func(ctx context.Context, c gulmv1.AdminServiceClient) (err error) {
		reply, err = c.Upgrade(ctx, &gulmv1.UpgradeRequest{})
		return err
	})
	return reply, err
}

// askMaster is for calls about the upgrade: their refusals say what to do.
func askMaster(ctx context.Context, env *tool.Env, again bool, call func(context.Context, gulmv1.AdminServiceClient) error) error {
	err := callMasterAs(ctx, env, tool.Call{Again: again, AnyLevel: true}, call)
	if errors.Is(err, gulmerr.ErrWrongState) {
		return tool.WithoutAdvice(err)
	}
	return err
}

// printUpgrade prints the versions, and what the upgrade waits for.
func printUpgrade(w io.Writer, r *gulmv1.UpgradeReply) error {
	rows := [][]string{{"SERVER", "VERSION", "LEVEL"}}
	for _, s := range r.GetServers() {
		version, level := tool.Line(s.GetVersion()), strconv.FormatUint(uint64(s.GetLevel()), 10)
		if s.GetLevel() == 0 {
			version, level = "-", "-"
		}
		rows = append(rows, []string{tool.Line(s.GetName()), version, level})
	}
	if err := tool.Table(w, "", rows); err != nil {
		return err
	}
	_, err := fmt.Fprintf(w, "\nthe cluster has level %d; %s\n", r.GetLevel(), upgradeText(r))
	return err
}

// upgradeText says what the upgrade waits for.
func upgradeText(r *gulmv1.UpgradeReply) string {
	next := tool.Line(r.GetNextVersion())
	switch {
	case r.GetNextLevel() == 0 && r.GetHeldBy() != "":
		return "no upgrade is under way, and the next one is held by " + tool.Line(r.GetHeldBy())
	case r.GetNextLevel() == 0:
		return "no upgrade is under way"
	case r.GetObstacle() != "":
		return "the upgrade to " + next + " is under way: " + tool.Line(r.GetObstacle())
	case r.GetHeldBy() != "":
		return fmt.Sprintf("the upgrade to %s is held by %s: end it with gulm_tool upgrade finish", next, tool.Line(r.GetHeldBy()))
	case r.GetRaiseInMs() < 0:
		return "the upgrade to " + next + " waits for all lock servers to answer"
	}
	left := (time.Duration(r.GetRaiseInMs()) * time.Millisecond).Round(time.Second)
	return fmt.Sprintf("the upgrade to %s finishes in %v; until then each lock server can be downgraded", next, left)
}

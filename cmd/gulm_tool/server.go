package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"lock_gulmd/cmd/gulm_tool/internal/config"
	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// serverSubcommands has a builder for each command below "server".
var serverSubcommands = []func(*tool.Env) *cobra.Command{
	serverListCommand, config.ServerAddCommand, config.ServerRemoveCommand, config.ServerMoveCommand, replaceCommand,
}

func serverCommand(env *tool.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "server",
		Example: "  gulm_tool server replace lk2",
		Short:   "List, add, remove, move or replace lock servers",
		Long: `Changes the set of lock servers, their addresses or their disks. The master makes one change at a
time while it continues to grant locks; "gulm_tool status" shows the progress.`,
	}
	return tool.Group(cmd, env, serverSubcommands)
}

func replaceCommand(env *tool.Env) *cobra.Command {
	yes := false
	cmd := &cobra.Command{
		Use:     "replace NAME",
		Example: "  gulm_tool server replace lk2",
		Short:   "Rejoin a lock server after replacing its disk",
		Long: `First start the lock server NAME with an empty data directory. This command shows the new disk, asks
you to type the server's name, and admits the disk. The old disk is rejected permanently from then
on.

The server catches up while the cluster continues to grant locks; "gulm_tool status" shows the
progress. If it already runs on an admitted disk, the command succeeds and changes nothing.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			err := replaceServer(cmd.Context(), env, args[0], yes)
			if generation := gulmerr.Meta(err, gulmerr.MetaAdmittedDisk); generation != "" {
				return printAdmitted(env, args[0], generation)
			}
			return err
		},
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation: the old disk is lost")
	return cmd
}

func replaceServer(ctx context.Context, env *tool.Env, server string, sure bool) error {
	c, err := env.Cluster()
	if err != nil {
		return err
	}
	request := &gulmv1.ReplaceServerRequest{Server: server, Operator: tool.Operator()}
	disk, err := askToReplace(ctx, env, c, request)
	if err != nil {
		return fmt.Errorf("replace the disk of %s: %w", server, err)
	}

	w := env.Stdout
	if env.JSON {
		w = env.Stderr
	}
	fmt.Fprintf(w, "server %s has an empty disk:\n", tool.Line(server))
	_ = tool.Fields(w, "  ", [][]string{
		{"generation:", tool.Line(disk.GetGeneration())},
		{"first used:", tool.Stamp(disk.GetCreatedMs())},
		{"on host:", tool.Line(disk.GetHost())},
	})
	if !sure {
		fmt.Fprint(w, "\nIts old disk will be rejected permanently. If it is merely unmounted, mount it instead.\n\n")
		answer, err := tool.AskName(env.Stdin, w, "server")
		if err == nil && answer != server {
			err = gulmerr.New(gulmerr.ErrCanceled, "not confirmed: the server is %q; nothing was replaced", server)
		}
		if err != nil {
			return err
		}
	}

	request.Generation = disk.GetGeneration()
	if _, err := askToReplace(ctx, env, c, request); err != nil {
		return fmt.Errorf("replace the disk of %s: %w", server, err)
	}
	if env.JSON {
		return env.PrintJSON(replacedJSON{Server: server, Generation: request.Generation, Admitted: true})
	}
	_, err = fmt.Fprintf(w, "the disk is admitted; gulm_tool status shows when server %s votes again\n", server)
	return err
}

// printAdmitted reports that a server has no disk to admit. That says nothing about its health.
func printAdmitted(env *tool.Env, server, generation string) error {
	if env.JSON {
		return env.PrintJSON(replacedJSON{Server: server, Generation: generation, Admitted: true, Unchanged: true})
	}
	_, err := fmt.Fprintf(env.Stdout, "server %s already runs on an admitted disk; nothing was changed\n", tool.Line(server))
	return err
}

// askToReplace lets the disk in that the request names, or only returns the one that the
// server shows.
func askToReplace(ctx context.Context, env *tool.Env, c *tool.Cluster, request *gulmv1.ReplaceServerRequest) (*gulmv1.ReplaceServerReply, error) {
	ctx, cancel := env.Limit(ctx)
	defer cancel()
	var reply *gulmv1.ReplaceServerReply
	err := c.Master(ctx, tool.Call{Again: request.GetGeneration() == "", Do: func(ctx context.Context, conn *grpc.ClientConn) (err error) {
		reply, err = gulmv1.NewAdminServiceClient(conn).ReplaceServer(ctx, request)
		return err
	}})
	if errors.Is(err, gulmerr.ErrNoQuorum) {
		return reply, &tool.Advised{Err: err, Advice: "start the lock servers that are down: admitting a disk needs quorum; if a majority of the disks is lost, see gulm_tool help recover"}
	}
	return reply, tool.WithoutAdvice(err)
}

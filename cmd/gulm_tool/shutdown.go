package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

func shutdownCommand(env *tool.Env) *cobra.Command {
	force := false
	cmd := &cobra.Command{
		Use:     "shutdown HOST [--force]",
		Example: "  gulm_tool shutdown lk3",
		Short:   "Stop one lock server cleanly",
		Long: `Logs out the lock server HOST and stops it. Its host is not fenced. If it is the master, another
server takes over.

While nodes are logged in, the command exits with status 5 instead if the cluster would lose quorum.
A server that is still catching up after a restart or disk replacement does not count towards
quorum.

With --force the server also stops if it cannot reach the master to log out. Its host may then be
fenced, and the exit status is 3.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return shutdown(cmd.Context(), env, args[0], force)
		},
	}
	cmd.Flags().BoolVar(&force, "force", false, "stop it even if quorum is lost; lock requests then block")
	return cmd
}

func shutdown(ctx context.Context, env *tool.Env, host string, force bool) error {
	c, err := env.Cluster(host)
	if err != nil {
		return err
	}
	ctx, cancel := env.Limit(ctx)
	defer cancel()

	name, noLogout := "", ""
	server := c.Servers[0]
	err = c.Ask(ctx, server, func(ctx context.Context, conn *grpc.ClientConn) error {
		who, err := gulmv1.NewCoreServiceClient(conn).Locate(ctx, &gulmv1.LocateRequest{})
		if err != nil {
			return err
		}
		if err := c.CheckCluster(server, who.GetCluster()); err != nil {
			return err
		}

		// Two servers may have swapped their addresses since the file was written.
		if name = who.GetServer(); server.Name != "" && name != server.Name {
			return gulmerr.New(gulmerr.ErrBadConfig, "%s answers as lock server %q, not %q; nothing was shut down", server.Address, name, server.Name)
		}
		reply, err := gulmv1.NewAdminServiceClient(conn).Shutdown(ctx, &gulmv1.ShutdownRequest{Force: force})
		noLogout = reply.GetLogoutError()
		return err
	})
	if others := gulmerr.Meta(err, gulmerr.MetaCatchingUp); others != "" {
		err = &tool.Advised{Err: err, Advice: "repeat it when gulm_tool status shows " + tool.Line(others) + " as standby"}
	}
	if errors.Is(err, gulmerr.ErrLastQuorum) {
		err = fmt.Errorf("refused: the cluster would lose its quorum: %w", err)
	}
	if err != nil {
		return fmt.Errorf("shut down %s: %w", host, err)
	}

	outcome := "has logged out and is stopping"
	var failure error
	if noLogout != "" {
		outcome = "is stopping"
		failure = &tool.StatusError{Status: gulmerr.ExitNoQuorum, Err: &tool.Advised{
			Err:    fmt.Errorf("%s has not logged out, so its host may be fenced: %s", name, noLogout),
			Advice: "start it again, or pause fencing; gulm_tool status shows how the master sees it",
		}}
	}
	if env.JSON {
		return cmp.Or(env.PrintJSON(shutdownJSON{name, true}), failure)
	}
	_, err = fmt.Fprintf(env.Stdout, "%s %s\n", name, outcome)
	return cmp.Or(err, failure)
}

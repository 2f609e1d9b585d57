package main

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"lock_gulmd/cmd/gulm_tool/internal/config"
	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

func foundCommand(env *tool.Env) *cobra.Command {
	var without []string
	former := ""
	cmd := &cobra.Command{
		Use:     "bootstrap [--without NAME]",
		Aliases: []string{"found"},
		Example: "  gulm_tool bootstrap --without lk3",
		Short:   "Bootstrap the cluster without waiting for every lock server",
		Long: `The cluster bootstraps automatically once every lock server is running with an empty data directory,
unless it is known to have run before. Use this command if a server cannot be started, or if all
data of a previous cluster is lost and there is no backup for "gulm_tool recover". In that case its
locks, failed nodes and pending fences are forgotten. The configuration in the operator's directory
is applied if it is newer than the servers' files.

The command is rejected if any server has data. A server that was left out is admitted automatically
when it starts.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return found(cmd.Context(), env, without, former)
		},
	}
	cmd.Flags().StringSliceVar(&without, "without", nil, "leave out the unreachable lock server `NAME`; repeatable")
	cmd.Flags().StringVar(&former, "former", "", "confirm that the data of the previous cluster `NAME` is lost, without a prompt")
	return cmd
}

func found(ctx context.Context, env *tool.Env, without []string, former string) error {
	c, err := env.Cluster()
	if err != nil {
		return err
	}
	founder := slices.IndexFunc(c.Servers, func(s tool.Server) bool { return !slices.Contains(without, s.Name) })
	if founder < 0 {
		return tool.Usage("--without leaves out every lock server")
	}

	request := &gulmv1.FoundClusterRequest{Without: without, Former: former, Operator: tool.Operator()}
	reply, err := askToFound(ctx, env, c, c.Servers[founder], request)
	if err == nil && reply.GetFormer() != "" && former == "" {
		if request.Former, err = confirmFormer(env, reply); err == nil {
			reply, err = askToFound(ctx, env, c, c.Servers[founder], request)
		}
	}
	if err == nil && reply.GetFormer() != "" {
		err = gulmerr.New(gulmerr.ErrCanceled, "not confirmed: the earlier cluster is %q; nothing was changed", reply.GetFormer())
	}
	if err != nil {
		return fmt.Errorf("bootstrap the cluster: %w", err)
	}
	if err := config.AfterBootstrap(ctx, env, c); err != nil {
		warn(env, fmt.Sprintf(`the cluster has the configuration of the servers' files, which may be outdated: %v. Before you start the nodes, `+
			`accept it with "gulm_tool config pull ./", or delete the last line of each .ccs file and run "gulm_tool config apply ./"`, err))
	}

	if env.JSON {
		return env.PrintJSON(foundedJSON{true, without})
	}
	_, err = fmt.Fprintln(env.Stdout, "the cluster is bootstrapped; gulm_tool status shows its master")
	return err
}

func askToFound(ctx context.Context, env *tool.Env, c *tool.Cluster, s tool.Server, request *gulmv1.FoundClusterRequest) (*gulmv1.FoundClusterReply, error) {
	ctx, cancel := env.Limit(ctx)
	defer cancel()
	var reply *gulmv1.FoundClusterReply
	err := c.Ask(ctx, s, func(ctx context.Context, conn *grpc.ClientConn) (err error) {
		reply, err = gulmv1.NewAdminServiceClient(conn).FoundCluster(ctx, request)
		return err
	})
	return reply, tool.WithoutAdvice(err)
}

// confirmFormer explains what is lost, and returns the cluster's name as typed by the
// operator.
func confirmFormer(env *tool.Env, reply *gulmv1.FoundClusterReply) (string, error) {
	w := env.Stdout
	if env.JSON {
		w = env.Stderr
	}
	fmt.Fprint(w, tool.Paragraphs(fmt.Sprintf(`All data directories are empty, but %s had data of cluster %s. If a disk is only
not mounted, mount it and restart that server instead. By bootstrapping a new cluster you
confirm that the data is lost, that every node has been switched off or has logged out
since, and that storage that checks fencing tokens is reset.

`, tool.Line(strings.Join(reply.GetFormerServers(), ", ")), tool.Line(reply.GetFormer()))))
	return tool.AskName(env.Stdin, w, "cluster")
}

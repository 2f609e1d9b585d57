package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"lock_gulmd/cmd/gulm_tool/internal/restore"
	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

const (
	// stateLimit is the least timeout of calls that read or write a whole state.
	stateLimit = 5 * time.Minute
	// statePart is the size of one message with a part of a saved state.
	statePart = 256 << 10
)

// recovery is what the operator has asked for.
type recovery struct {
	from    string   // the server that begins the new cluster
	file    string   // with a saved state, "" for the data of the server
	off     []string // servers that are off for good, or their disks
	use     string   // the copy of the configuration that the operator has chosen, "" for the newer one
	prepare bool     // only the operator's directory is written

	// See choose. Either may be nil.
	backup *restore.Backup
	plan   *restore.Plan
}

func recoverCommand(env *tool.Env) *cobra.Command {
	r := &recovery{}
	on := ""
	cmd := &cobra.Command{
		Use:     "recover {--from NAME | --from-file FILE}",
		Example: "  gulm_tool recover --from lk1 --off lk2 --off lk3",
		Short:   "Rebuild the cluster after permanent loss of quorum",
		Long: `Use this command when a majority of the lock servers have permanently lost their disks. It starts a
new cluster from the data of a surviving server or, if there is none, from a backup made with
"gulm_tool state save". Servers and disks of the old cluster can never join the new one.

The command first asks every address that the directory, the backup or the survivor has ever given
to a lock server. It is rejected if anything other than an empty lock server or the survivor accepts
a connection there, and --off does not overrule that. To test a backup, use "gulm_tool state check".

The lost servers may have known of more locks and nodes. Therefore every node is fenced before any
lock is granted, even one that appears to be logged out. The only exceptions are hosts that run a
lock server of the new cluster and no node daemon. Fencing begins once the new cluster has quorum,
so start the other lock servers with empty data directories.

Run it in the operator's directory, which has the key for the fence passwords. The new cluster gets
the newer of two configurations: the directory's, or that of the backup or survivor. Its nodes and
outlets are shown first, and the command stops if the copies have diverged. A node that only the
other copy has is not fenced, and must be acknowledged with "gulm_tool ack".`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if (r.from == "") == (r.file == "") || on != "" && r.file == "" {
				return tool.Usage("name a lock server that has data with --from, or a backup with --from-file")
			}
			if r.use != "" && r.use != restore.UseBackup && r.use != restore.UseDirectory {
				return tool.Usage("--use %q: want backup or directory", r.use)
			}
			r.from += on
			return r.run(cmd.Context(), env)
		},
	}
	cmd.Flags().StringVar(&r.from, "from", "", "use the data of the lock server `NAME`")
	cmd.Flags().StringVar(&r.file, "from-file", "", "restore the backup `FILE`")
	cmd.Flags().StringVar(&on, "on", "", "restore on the empty lock server `NAME` (default: the first one)")
	cmd.Flags().StringSliceVar(&r.off, "off", nil, "confirm that the lock server `NAME`, or its old disk, is permanently gone; repeatable")
	cmd.Flags().StringVar(&r.use, "use", "", "take the configuration of `COPY`: backup (also for a survivor) or directory")
	cmd.Flags().BoolVar(&r.prepare, "prepare", false, "only show the plan, and update the directory and its bundles from the backup")
	return cmd
}

func (r *recovery) run(ctx context.Context, env *tool.Env) error {
	c, err := env.Cluster()
	if err != nil {
		return err
	}
	if err := r.choose(ctx, env, c); err != nil {
		return fmt.Errorf("recover the cluster: %w", err)
	}
	server, err := r.server(env, c)
	if err != nil {
		return err
	}
	if err := r.check(ctx, env, c, server); err != nil {
		return fmt.Errorf("recover the cluster: %w", err)
	}
	if r.prepare {
		return r.prepareDirectory(env, c, server)
	}

	reply, err := r.ask(ctx, env, c, server)
	if err == nil && len(reply.GetUnconfirmed()) > 0 {
		if r.off, err = confirmOff(env, r.off, reply); err == nil {
			reply, err = r.ask(ctx, env, c, server)
		}
	}
	if err == nil && len(reply.GetUnconfirmed()) > 0 {
		err = gulmerr.New(gulmerr.ErrCanceled, "not confirmed: %s; nothing was changed", strings.Join(reply.GetReasons(), "; "))
	}
	if err != nil {
		return fmt.Errorf("recover the cluster: %w", err)
	}
	r.updateDirectory(env, c, reply)
	if id := reply.GetClusterId(); id != "" {
		env.OnContact = nil // until it has restarted, a survivor may answer with its old ID
		awaitMaster(ctx, env, c, server, id)
	}

	if env.JSON {
		return env.PrintJSON(recoveredJSON{server.Name, reply.GetFenced()})
	}
	fenced := slices.DeleteFunc(reply.GetFenced(), func(node string) bool { return r.plan != nil && slices.Contains(r.plan.Absent, node) })
	_, err = fmt.Fprintf(env.Stdout, "lock server %s starts a new cluster%s\ngulm_tool status shows what it waits for\n",
		server, aboutNodes("; to be fenced: %s", fenced))
	return err
}

// ask makes the call, with the saved state if there is one.
func (r *recovery) ask(ctx context.Context, env *tool.Env, c *tool.Cluster, s tool.Server) (reply *gulmv1.RecoverClusterReply, err error) {
	var file io.Reader
	if r.file != "" {
		f, _, err := openBackup(r.file)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		file = f
	}

	ctx, cancel := context.WithTimeout(ctx, max(env.Timeout, stateLimit))
	defer cancel()
	err = c.Ask(ctx, s, func(ctx context.Context, conn *grpc.ClientConn) error {
		stream, err := gulmv1.NewAdminServiceClient(conn).RecoverCluster(ctx)
		if err != nil {
			return err
		}
		first := &gulmv1.RecoverClusterRequest{Off: r.off, Operator: tool.Operator(), Saved: file != nil}
		if r.plan != nil {
			r.plan.Fill(first)
		}
		err = stream.Send(first)
		if err == nil && file != nil {
			err = sendState(stream, file)
		}
		if err != nil && !errors.Is(err, io.EOF) { // then the reply says why
			return err
		}
		reply, err = stream.CloseAndRecv()
		return err
	})
	return reply, tool.WithoutAdvice(err)
}

// sendState sends a saved state. The error is io.EOF if the server does not want all of it.
func sendState(stream grpc.ClientStreamingClient[gulmv1.RecoverClusterRequest, gulmv1.RecoverClusterReply], file io.Reader) error {
	buf := make([]byte, statePart)
	for {
		n, err := file.Read(buf)
		if n > 0 {
			if err := stream.Send(&gulmv1.RecoverClusterRequest{Data: buf[:n]}); err != nil {
				return err
			}
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// confirmOff explains what is given up, and returns the servers that the operator has confirmed.
func confirmOff(env *tool.Env, off []string, reply *gulmv1.RecoverClusterReply) ([]string, error) {
	w := messages(env)
	fmt.Fprintln(w, "The new cluster continues without the data of these lock servers:")
	for _, reason := range reply.GetReasons() {
		fmt.Fprintf(w, "  %s\n", tool.Line(reason))
	}
	fmt.Fprint(w, tool.Paragraphs(`
If a disk is merely unmounted, or a machine powered off, bring it back instead. By confirming
you declare that each of them is permanently off, or at least the disk that it had. All nodes
will be fenced, unless the cluster has leases only.

`))
	answer, err := tool.AskLine(env.Stdin, w, "Type the names of these lock servers to confirm: ")
	return append(slices.Clone(off), strings.FieldsFunc(answer, func(r rune) bool { return r == ' ' || r == ',' })...), err
}

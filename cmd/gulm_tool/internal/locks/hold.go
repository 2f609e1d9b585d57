package locks

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/text"
	"lock_gulmd/server/diagnosis"
)

// EndHoldCommand builds "gulm_tool end-hold".
func EndHoldCommand(env *tool.Env) *cobra.Command {
	lockspace := ""
	cmd := &cobra.Command{
		Use:     "end-hold LOCK",
		Example: "  gulm_tool end-hold report",
		Short:   "End the minimum hold of a finished job",
		Long: `Releases a lock that only the --min-hold of "gulm_tool run" keeps, so that the job can run again on
any host. The lock of a job that is running, or whose descendants are, is never released. Needs an
admin certificate, and is recorded in the audit log.

Exits with status 4 if the lock is not held, and with 5 if no holder has finished.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error { return endHold(cmd.Context(), env, lockspace, args[0]) },
	}
	cmd.Flags().StringVar(&lockspace, "lockspace", client.DefaultLockspace, "lockspace `L` of the lock")
	return cmd
}

// EndHoldJSON is the object of "gulm_tool end-hold --json".
type EndHoldJSON struct {
	// Nodes are those whose holds have ended. Kept says why each other holder of a shared lock keeps it.
	Nodes []string `json:"nodes"`
	Kept  []string `json:"kept"`
}

func endHold(ctx context.Context, env *tool.Env, lockspace, name string) error {
	c, err := env.Cluster()
	if err != nil {
		return err
	}
	ctx, cancel := env.Limit(ctx)
	defer cancel()
	var reply *gulmv1.EndHoldReply
	// It is not repeated, since that could end the hold of the next run.
	err = c.Master(ctx, tool.Call{Do: func(ctx context.Context, conn *grpc.ClientConn) (err error) {
		req := &gulmv1.EndHoldRequest{Lockspace: []byte(lockspace), Name: []byte(name), Operator: tool.Operator()}
		reply, err = gulmv1.NewAdminServiceClient(conn).EndHold(ctx, req)
		return err
	}})
	if errors.Is(err, gulmerr.ErrNotPending) || errors.Is(err, gulmerr.ErrInUse) {
		err = &tool.Advised{Err: err, Advice: "gulm_tool locks shows all locks and their holders"}
	}
	if errors.Is(err, gulmerr.ErrNotPending) {
		err = c.AdviseLockspace(ctx, err, lockspace, name)
	}
	if err != nil {
		return fmt.Errorf("end hold: %w", err)
	}
	if env.JSON {
		return env.PrintJSON(EndHoldJSON{reply.GetNodes(), reply.GetKept()})
	}
	text := fmt.Sprintf("ended the minimum hold of %s on lock %q\n", tool.Line(strings.Join(reply.GetNodes(), ", ")), name)
	if kept := reply.GetKept(); len(kept) > 0 {
		text += "it is still held: " + tool.Line(strings.Join(kept, "; ")) + "\n"
	}
	_, err = io.WriteString(env.Stdout, text)
	return err
}

// printEndHold names the command that ends the minimum hold on a resource, if it has one.
func (l *List) printEndHold(w io.Writer, r *gulmv1.Resource) {
	finished := func(x *gulmv1.Lock) bool { return l.stateOfJob(x) == diagnosis.JobFinished }
	if slices.ContainsFunc(r.GetLocks(), finished) {
		fmt.Fprintf(tool.Verbatim(w), "  to end the hold: gulm_tool end-hold --lockspace %s %s\n", text.ShellWord(r.GetLockspace()), text.Operands(string(r.GetName())))
	}
}

package locks

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// DropValuesCommand builds "gulm_tool drop-values".
func DropValuesCommand(env *tool.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "drop-values LOCKSPACE",
		Example: "  gulm_tool drop-values orders",
		Short:   "Delete the kept values of a lockspace without members",
		Long: `Deletes a lockspace that an application created with KeepValues, with all its value blocks. Until
then they count towards max_lockspaces and max_resources. This cannot be undone. If an application
creates it again with KeepValues, each block reads as not valid until it is written. Fencing tokens
continue to grow. Needs an admin certificate, and is recorded in the audit log.

Exits with status 4 if the lockspace does not exist, and with 5 if it has members or retained locks.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error { return dropValues(cmd.Context(), env, args[0]) },
	}
}

// DropValuesJSON is the object of "gulm_tool drop-values --json".
type DropValuesJSON struct {
	Lockspace string `json:"lockspace"`
}

func dropValues(ctx context.Context, env *tool.Env, lockspace string) error {
	c, err := env.Cluster()
	if err != nil {
		return err
	}
	ctx, cancel := env.Limit(ctx)
	defer cancel()
	// It is not repeated, since that could drop the values of the next user.
	err = c.Master(ctx, tool.Call{Do: func(ctx context.Context, conn *grpc.ClientConn) error {
		_, err := gulmv1.NewAdminServiceClient(conn).DropValues(ctx, &gulmv1.DropValuesRequest{Lockspace: []byte(lockspace), Operator: tool.Operator()})
		return err
	}})
	if errors.Is(err, gulmerr.ErrNoLockspace) || errors.Is(err, gulmerr.ErrInUse) {
		err = &tool.Advised{Err: err, Advice: "gulm_tool lockspaces shows the lockspaces with their members and kept values"}
	}
	if err != nil {
		return fmt.Errorf("drop values: %w", err)
	}
	if env.JSON {
		return env.PrintJSON(DropValuesJSON{lockspace})
	}
	_, err = fmt.Fprintf(env.Stdout, "dropped lockspace %q and its values\n", lockspace)
	return err
}

package main

import (
	"context"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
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

// callMaster makes a call to the master's admin service. again says whether it may be repeated after an error
// that leaves its outcome open.
func callMaster(ctx context.Context, env *tool.Env, again bool, do func(context.Context, gulmv1.AdminServiceClient) error) error {
	return callMasterAs(ctx, env, tool.Call{Again: again}, do)
}

// callMasterAs is callMaster with the other options of a call.
func callMasterAs(ctx context.Context, env *tool.Env, call tool.Call, do func(context.Context, gulmv1.AdminServiceClient) error) error {
	c, err := env.Cluster()
	if err != nil {
		return err
	}
	ctx, cancel := env.Limit(ctx)
	defer cancel()
	call.Do = func(ctx context.Context, conn *grpc.ClientConn) error {
		return do(ctx, gulmv1.NewAdminServiceClient(conn))
	}
	return c.Master(ctx, call)
}

// checkAdmin is called before a question, so that no one confirms an operation that the master will refuse.
func checkAdmin(env *tool.Env, operation string) error {
	c, err := env.Cluster()
	if err != nil {
		return err
	}
	return c.CheckAdmin(operation)
}

// read makes a call on the master, or on another lock server if there is none.
func read(ctx context.Context, env *tool.Env, do func(context.Context, gulmv1.AdminServiceClient) error) error {
	return callMasterAs(ctx, env, tool.Call{Again: true, Standby: true}, do)
}

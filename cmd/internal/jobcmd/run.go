// Package jobcmd has the commands of gulm_tool that need only the node daemon: run, leader and ctdb-lock.
package jobcmd

import (
	"cmp"

	"github.com/spf13/cobra"

	"lock_gulmd/cmd/internal/line"
	"lock_gulmd/cmd/internal/runcmd"
	"lock_gulmd/cmd/internal/tool"
)

// RunCommand returns "gulm_tool run".
func RunCommand(env *tool.Env) *cobra.Command {
	j := runcmd.New("gulm_tool")
	cmd := &cobra.Command{
		Use:     "run " + runcmd.Synopsis,
		Example: "  gulm_tool run --lock backup -- rsync -a /data/ /backup",
		Short:   "Run a command under a lock",
		Long:    runcmd.Help,
		Args:    cobra.ArbitraryArgs,

		DisableFlagsInUseLine: true,
		PersistentPreRunE:     checkGlobalFlags,
		RunE: func(cmd *cobra.Command, args []string) error {
			j.Stdout, j.Stderr = tool.Verbatim(env.Stdout), env.Stderr
			if cmd.Flags().Changed("timeout") {
				j.Warn("--timeout has no effect on run: --wait limits the wait for the lock, --max-time the command")
			}
			return withStatus(j.Run(cmd.Context(), args))
		},
	}
	j.AddFlags(cmd.Flags())
	cmd.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		return cmp.Or(withStatus(runcmd.FlockOption(err)), failed(tool.UnknownFlag(cmd, err)))
	})
	return cmd
}

// checkGlobalFlags makes the root command's check, if it has one. Its usual exit status 2 could be that of the command.
func checkGlobalFlags(cmd *cobra.Command, args []string) error {
	check := cmd.Root().PersistentPreRunE
	if check == nil {
		return nil
	}
	if err := check(cmd, args); err != nil {
		return failed(err)
	}
	return nil
}

func failed(err error) error { return &tool.StatusError{Status: line.StatusFailed, Err: err} }

// withStatus turns an error of package runcmd into one that gulm_tool prints like its own.
func withStatus(err error) error {
	if err == nil {
		return nil
	}
	f := line.AsFailure(err)
	if err = (&tool.Advised{Err: f, Advice: f.Advice}); f.IsUsage {
		err = &tool.UsageError{Err: f}
	}
	return &tool.StatusError{Status: f.Status, Err: err, Silent: f.IsSilent}
}

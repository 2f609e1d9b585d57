package main

import (
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/spf13/cobra"

	"lock_gulmd/cmd/internal/dev/demo"
	"lock_gulmd/cmd/internal/tool"
)

func demoCommand(env *tool.Env) *cobra.Command {
	var opt demo.Options
	cmd := &cobra.Command{
		Use:     "demo",
		Example: "  gulm_tool demo --story recovery",
		Short:   "Demonstrate fencing and failover on this host",
		Long: `Runs three lock servers and three nodes on loopback addresses. The nodes write records to a shared
file under an exclusive lock. One node is suspended while it holds the lock; a waiting node gets the
lock only after the holder has been expired and fenced. During the next recovery the master is
killed, and its successor completes the recovery. Finally the file is checked for corruption.

The demo needs no configuration, takes less than a minute and removes its temporary directory. It
exits with status 1 if a guarantee was violated.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM)
			defer stop()
			opt.JSON = env.JSON
			return demo.Run(ctx, opt, env.Stdout)
		},
	}
	cmd.Flags().StringVar(&opt.Story, "story", demo.StoryFence, "scenario to run: fence, or recovery (journals; two nodes fail together, then one that replays a journal)")
	cmd.Flags().BoolVar(&opt.ShowLease, "show-lease", false, "repeat the scenario with a lease instead of fencing, and show the overlapping writes")
	cmd.Flags().BoolVar(&opt.Keep, "keep", false, "keep the temporary directory and its logs")
	return cmd
}

// runAsDemoNode runs a node of the demo and exits, if this binary was started under that name.
func runAsDemoNode() {
	if filepath.Base(os.Args[0]) == demo.AsNode {
		os.Exit(demo.NodeMain(os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
	}
}

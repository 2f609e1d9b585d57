package bench

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"lock_gulmd/cmd/internal/daemon"
	"lock_gulmd/cmd/internal/localcluster"
	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/fence/process"
)

// Main runs one command line of gulm_bench and returns the exit code. If the executable was started as a part of a local cluster, Main is that part.
func Main(args []string, stdin io.Reader, stdout, stderr io.Writer, extras Extras) int {
	switch filepath.Base(os.Args[0]) {
	case localcluster.ServerBinary:
		return daemon.Main(args, stdout, stderr)
	case localcluster.AgentBinary:
		return process.Main(stdin, stdout, stderr, args)
	}
	return tool.Main(args, stdin, stdout, stderr, func(env *tool.Env) *cobra.Command { return rootCommand(env, extras) })
}

const rootLong = `gulm_bench puts lock servers under load and measures them.

Without further flags it logs in through gulm_noded on this machine, to the cluster
that others use: the servers get as much work as they can do. With --local it starts
three lock servers of its own on loopback addresses, and ends them. Several programs,
also on several machines, share the locks that have common names.

Times are those that callers waited. --timeout is for a login, not for the
measurement.

`

func rootCommand(env *tool.Env, extras Extras) *cobra.Command {
	root := &cobra.Command{
		Use: "gulm_bench", Short: "Measure lock servers under load",
		Long: rootLong + tool.ExitHelp, Example: "  gulm_bench pairs --local",
		RunE: func(*cobra.Command, []string) error { return tool.Usage("missing subcommand") },
	}
	for _, w := range works {
		root.AddCommand(workCommand(env, w))
	}
	for _, build := range []func(*tool.Env) *cobra.Command{outagesCommand, crowdCommand, heldCommand} {
		root.AddCommand(build(env))
	}
	for _, build := range []func(*tool.Env, Extras) *cobra.Command{compareCommand, suiteCommand, recordCommand, checkCommand} {
		root.AddCommand(build(env, extras))
	}
	return root
}

// options are how callers use the locks of lock_gulmd.
type options struct{ wait, cache, ranges bool }

// work is a kind of work with its defaults.
type work struct {
	name, short, long string
	Load
	options
}

// works are the loads that have a command of their own. All have the same flags.
var works = []work{
	{
		name: "pairs", short: "Lock and unlock locks that others do not use", Load: Load{Callers: 16, Sessions: 1},
		long: "Each caller locks and unlocks exclusive locks of its own, one after the other.",
	},
	{
		name: "mix", short: "Lock and unlock shared and exclusive locks", Load: Load{Callers: 16, Sessions: 3, Names: 100, Shared: 90},
		long: "The callers lock and unlock locks that all of them use, most of them shared.",
	},
	{
		name: "handoffs", short: "Pass one lock on between many callers", Load: Load{Callers: 16, Sessions: 3, Names: 1}, options: options{cache: true},
		long: `All callers want one exclusive lock. Those of one session pass it on among themselves
until others want it. With as many sessions as callers each hand-off is one between nodes.`,
	},
	{
		name: "cached", short: "Lock and unlock locks that stay with the node", Load: Load{Callers: 1, Sessions: 1}, options: options{cache: true},
		long: "Each caller uses exclusive locks of its own, which the node keeps: no message is sent.",
	},
	{
		name: "ranges", short: "Lock and unlock files as fcntl does", Load: Load{Callers: 1, Sessions: 1}, options: options{cache: true, ranges: true},
		long: "Each caller locks and unlocks files of its own, as programs on a cluster file system do.",
	},
}

// workCommand returns the command for a kind of work.
func workCommand(env *tool.Env, w work) *cobra.Command {
	where := place{env: env}
	length := 10 * time.Second
	cmd := &cobra.Command{
		Use: w.name, Short: w.short, Long: w.long, Example: "  gulm_bench " + w.name + " --local --time 30s", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if w.Callers < 1 || w.Sessions < 1 || w.Names < 0 || w.Shared < 0 || w.Shared > 100 || length <= 0 {
				return tool.Usage("--callers, --sessions and --time must be positive, --shared 0 to 100, and --names not negative")
			}
			return where.use(cmd.Context(), localNodes, func(ctx context.Context) error {
				c := contest{work: w.name, Load: w.Load, services: []Service{where.service(w.options)}, rounds: 1, slice: length}
				result, err := c.run(ctx)
				if err != nil {
					return err
				}
				return show(env, result, func(w io.Writer) error { return printResult(w, result) })
			})
		},
	}
	where.addFlags(cmd)
	flags := cmd.Flags()
	flags.DurationVar(&length, "time", length, "measure for this time `D`")
	flags.IntVar(&w.Callers, "callers", w.Callers, "`NUMBER` of callers that work at once")
	flags.IntVar(&w.Sessions, "sessions", w.Sessions, "`NUMBER` of logins that the callers share")
	flags.IntVar(&w.Names, "names", w.Names, "`NUMBER` of locks that all callers use; 0: each has its own")
	flags.IntVar(&w.Shared, "shared", w.Shared, "`PERCENT` of shared locks; the others are exclusive")
	flags.BoolVar(&w.wait, "wait", w.wait, "wait until the servers have unlocked (UnlockWait)")
	flags.BoolVar(&w.cache, "cache", w.cache, "keep unlocked locks with the node until others want them")
	return cmd
}

package bench

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/internal/duration"
	"lock_gulmd/cmd/internal/lockserver"
	"lock_gulmd/cmd/internal/noded"
	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/fence/agents"
)

// ownBinaries are the binaries of a local cluster that Main stands in for.
var ownBinaries = []string{localcluster.ServerBinary, localcluster.NodeBinary, localcluster.AgentBinary}

// Main runs one command line of gulm_bench and returns the exit code. If the executable was started as a part of a local cluster, Main is that part.
func Main(args []string, stdin io.Reader, stdout, stderr io.Writer, extras Extras) int {
	switch filepath.Base(os.Args[0]) {
	case localcluster.ServerBinary:
		return lockserver.Main(args, stdout, stderr)
	case localcluster.NodeBinary:
		return noded.MainSimulated(args, stdout, stderr)
	case localcluster.AgentBinary:
		return agents.Process(stdin, stdout, stderr, args)
	}
	return tool.Main(args, stdin, stdout, stderr, func(env *tool.Env) *cobra.Command { return rootCommand(env, extras) })
}

const rootLong = `gulm_bench measures the throughput and latency of lock servers.

By default it connects through the local gulm_noded and saturates the real cluster. With
--local it runs three lock servers of its own on loopback addresses. Instances that run
at the same time, on one host or several, compete for locks of the same name.

Latencies are measured at the caller. --timeout applies to the login, not to the measurement.

Exit status:
  0  the measurement completed
  1  the measurement failed, or check found a violation
  2  usage or configuration error
  3  no master, no quorum, or timeout
  4  the node is not in the configuration
  5  rejected by the lock servers`

func rootCommand(env *tool.Env, extras Extras) *cobra.Command {
	root := &cobra.Command{
		Use: "gulm_bench", Short: "Measure lock servers under load",
		Long: rootLong, Example: "  gulm_bench pairs --local",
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
		name: "pairs", short: "Measure uncontended lock and unlock pairs", Load: Load{Callers: 16, Sessions: 1},
		long: "Each caller repeatedly acquires and releases its own exclusive locks.",
	},
	{
		name: "mix", short: "Measure a mix of shared and exclusive locks", Load: Load{Callers: 16, Sessions: 3, Names: 100, Shared: 90},
		long: "All callers acquire and release the same set of locks, mostly in shared mode.",
	},
	{
		name: "handoffs", short: "Measure handoffs of one contended lock", Load: Load{Callers: 16, Sessions: 3, Names: 1}, options: options{cache: true},
		long: `All callers compete for one exclusive lock. Callers in one session hand it over locally until
another session requests it. With one session per caller, every handoff is between nodes.`,
	},
	{
		name: "cached", short: "Measure locks that are cached on the node", Load: Load{Callers: 1, Sessions: 1}, options: options{cache: true},
		long: "Each caller uses its own exclusive locks. The node caches them, so no request reaches a lock server.",
	},
	{
		name: "ranges", short: "Measure byte-range (fcntl) locks", Load: Load{Callers: 1, Sessions: 1}, options: options{cache: true, ranges: true},
		long: "Each caller locks and unlocks its own files, like an application on a cluster file system.",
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
	duration.Var(flags, &length, "time", length, "duration `D` of the measurement")
	flags.IntVar(&w.Callers, "callers", w.Callers, "`NUMBER` of concurrent callers")
	flags.IntVar(&w.Sessions, "sessions", w.Sessions, "`NUMBER` of sessions that the callers share")
	flags.IntVar(&w.Names, "names", w.Names, "`NUMBER` of locks that all callers use; 0: each has its own")
	flags.IntVar(&w.Shared, "shared", w.Shared, "`PERCENT` of shared locks; the others are exclusive")
	flags.BoolVar(&w.wait, "wait", w.wait, "wait for each unlock to be committed (UnlockWait)")
	flags.BoolVar(&w.cache, "cache", w.cache, "cache released locks on the node until another node requests them")
	return cmd
}

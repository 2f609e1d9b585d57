package bench

import (
	"context"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"lock_gulmd/cmd/internal/duration"
	"lock_gulmd/cmd/internal/tool"
)

func outagesCommand(env *tool.Env) *cobra.Command {
	where := place{env: env}
	fault, tries, length := string(Kill), 10, time.Minute
	cmd := &cobra.Command{
		Use: "outages", Short: "Measure failover time", Example: "  gulm_bench outages --local --fault stop",
		Long: `Acquires one lock in a loop and measures the longest gap between two grants. With --local, it
repeatedly fails and restarts the master. On a real cluster, cause the failover yourself while it
runs.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			how := Fault(fault)
			if !slices.Contains([]Fault{Kill, Stop, Shutdown}, how) || tries < 1 || length <= 0 {
				return tool.Usage("--fault must be %s, %s or %s, and --tries and --time positive", Kill, Stop, Shutdown)
			}
			return where.use(cmd.Context(), localNodes, func(ctx context.Context) error {
				var o *Outages
				var err error
				if service := where.service(options{}); where.local {
					o, err = measureOutages(ctx, service, where.servers, how, tries)
				} else {
					o, err = watchOutages(ctx, service, length)
				}
				if err != nil {
					return err
				}
				return show(env, o, func(w io.Writer) error { return printOutages(w, o) })
			})
		},
	}
	where.addFlags(cmd)
	cmd.Flags().StringVar(&fault, "fault", fault, "with --local: how the master fails: kill, stop (like a network partition) or shutdown")
	cmd.Flags().IntVar(&tries, "tries", tries, "with --local: `NUMBER` of failovers")
	duration.Var(cmd.Flags(), &length, "time", length, "without --local: duration `D` of the measurement")
	return cmd
}

// watchOutages returns the longest outage of some time.
func watchOutages(ctx context.Context, service Service, length time.Duration) (o *Outages, err error) {
	err = watching(ctx, service, func(ctx context.Context, w *watch) error {
		err := sleep(ctx, length)
		o = newOutages(service.Name(), "", []time.Duration{w.take()})
		return err
	})
	return o, err
}

func crowdCommand(env *tool.Env) *cobra.Command {
	where := place{env: env}
	count, length := 1000, 10*time.Second
	cmd := &cobra.Command{
		Use: "crowd", Short: "Measure the cost of idle sessions", Example: "  gulm_bench crowd --local --sessions 1000",
		Long: `Opens many idle sessions and measures lock latency in one of them. With --local, each session
belongs to a different node, and the master's CPU usage is measured too.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if count < 1 || length <= 0 {
				return tool.Usage("--sessions and --time must be positive")
			}
			return where.use(cmd.Context(), count, func(ctx context.Context) error {
				c, err := measureCrowd(ctx, where.service(options{}), where.servers, count, length)
				if err != nil {
					return err
				}
				return show(env, c, c.print)
			})
		},
	}
	where.addFlags(cmd)
	cmd.Flags().IntVar(&count, "sessions", count, "`NUMBER` of idle sessions")
	duration.Var(cmd.Flags(), &length, "time", length, "duration `D` of each of three measurements")
	return cmd
}

func heldCommand(env *tool.Env) *cobra.Command {
	where := place{env: env}
	count := 1000000
	cmd := &cobra.Command{
		Use: "held", Short: "Measure the cost of held locks", Example: "  gulm_bench held --local --locks 100000",
		Long: `Acquires many locks and holds them. With --local, measures the memory of the lock servers, and the
time until the first grant after all of them are killed and restarted.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if count < 1 {
				return tool.Usage("--locks must be positive")
			}
			return where.use(cmd.Context(), localNodes, func(ctx context.Context) error {
				h, err := measureHeld(ctx, where.service(options{}), where.servers, count)
				if err != nil {
					return err
				}
				return show(env, h, h.print)
			})
		},
	}
	where.addFlags(cmd)
	cmd.Flags().IntVar(&count, "locks", count, "`NUMBER` of locks")
	return cmd
}

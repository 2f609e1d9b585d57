package bench

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"lock_gulmd/cmd/internal/duration"
	"lock_gulmd/cmd/internal/tool"
)

// StartRival starts three servers of another lock service on this host, with their data below dir, "" for the
// system's temporary directory.
type StartRival func(ctx context.Context, dir string) (Rival, error)

// Rival is another lock service with its servers. Its sessions wait for each unlock to be synced to disk.
type Rival interface {
	Service
	// Queues reports whether waiters are served in order. If they poll instead, the last holder usually takes the
	// lock again, and the rate of a contended lock says nothing about hand-offs.
	Queues() bool
	// ServersCPU returns the CPU time that all servers have used.
	ServersCPU() (time.Duration, error)
	// Close ends all servers and removes their data.
	Close() error
}

// Failover is implemented by a rival whose failover time can be measured.
type Failover interface {
	Servers
	// Impatient returns the service with a client that retries each call after a short deadline.
	Impatient() Service
}

// rivalNames are the keys of Extras.Rivals, in the order of the table's columns.
var rivalNames = []string{"etcd", "zookeeper", "redlock"}

// contests are the workloads in which all services do the same: every unlock is confirmed, and callers that share a
// session never share a lock. Targets are multiples of the fastest rival's rate.
var contests = []struct {
	work string
	Load
	target string
}{
	{"pairs, 1 caller, UnlockWait", Load{Callers: 1, Sessions: 1}, "1.1 x"},
	{"pairs, 16 callers, UnlockWait", Load{Callers: 16, Sessions: 16}, "1.5 x"},
	{"pairs, 256 callers, UnlockWait", Load{Callers: 256, Sessions: 16}, "8 x"},
	{"hand-offs, 16 callers in 16 sessions, UnlockWait", Load{Callers: 16, Sessions: 16, Names: 1}, "2 x"},
}

// runContests measures them, side by side with the rivals.
func (s *suite) runContests(ctx context.Context) error {
	for _, rival := range s.rivals {
		warmUp := contest{Load: Load{Callers: 256, Sessions: 16}, services: []Service{rival}, rounds: 1, slice: time.Duration(s.rounds) * s.slice}
		if rival.Name() == "ZooKeeper" { // it is slow until Java has compiled its code, which takes most of a minute on two cores
			warmUp.slice *= 10
		}
		if _, err := warmUp.run(ctx); err != nil {
			return fmt.Errorf("warm-up: %w", err)
		}
	}
	for _, c := range contests {
		result, err := contest{Load: c.Load, services: s.contenders(c.Load), rounds: s.rounds, slice: s.slice}.run(ctx)
		if err != nil {
			return fmt.Errorf("%s: %w", c.work, err)
		}
		s.add(s.contestRow(c.work, c.target, result.Services))
	}
	return nil
}

// contenders returns lock_gulmd and the rivals that can do the work.
func (s *suite) contenders(load Load) []Service {
	services := []Service{s.service(options{wait: true})}
	for _, rival := range s.rivals {
		if load.Names == 0 || rival.Queues() {
			services = append(services, rival)
		}
	}
	return services
}

// contestRow sets lock_gulmd's figure, the first, against that of the rival over which it has the smallest lead.
func (s *suite) contestRow(work, target string, figures []Figure) Row {
	row := Row{Work: work, Target: target, Measured: rate(figures[0]), Rival: "-", Services: figures}
	for _, rival := range s.rivals {
		s.setRival(&row, rival.Name(), "has no queue") // unless it has a figure
	}
	var least *Ratio
	for _, f := range figures[1:] {
		s.setRival(&row, f.Service, rate(f))
		if least == nil || f.Ratio != nil && f.Ratio.Median < least.Median {
			least = f.Ratio
		}
	}
	if least != nil {
		row.Measured = least.String() + ": " + row.Measured
	}
	return row
}

// setRival enters what a rival did.
func (s *suite) setRival(row *Row, name, text string) {
	if row.Rivals == nil {
		row.Rivals = map[string]string{}
	}
	row.Rivals[name] = text
	if name == s.rivals[0].Name() {
		row.Rival = text
	}
}

const compareLong = `Runs three lock servers and three servers of each SERVICE on this host, all syncing to disk, and gives
them the same workloads in alternating rounds. Without an argument it runs all of these:

  etcd       concurrency.Mutex; needs etcd in $PATH
  zookeeper  the lock recipe; needs Debian's package zookeeper
  redlock    redsync with appendfsync always; needs redis-server in $PATH

Every caller waits for its unlock, and has its own session up to 16. Rates are medians of the rounds.
A ratio divides lock_gulmd's rate by the fastest other service's, round by round: the median, with
the minimum and maximum in brackets. Asynchronous unlock and local hand-off have rows of their own,
without a ratio. The ratio of the idle servers' CPU time is to etcd's, and lower is better. Failover
is compared with etcd only, whose client then retries after 100 ms.

With etcd, further rows compare times, so lower is better. They use mutual TLS, and take the
binaries gulm_tool, gulm_noded and etcd from $PATH. --only selects among them, and --scale multiplies
their inputs:

  leader   until the last watcher sees a new leader, to etcd's Observe
  python   a lock and unlock, to etcd over HTTP; needs deploy/examples in $PYTHONPATH
  handoff  from one job to the next, to "etcdctl lock"; needs etcdctl in $PATH
  listing  "gulm_tool locks --json", to its table`

func compareCommand(env *tool.Env, extras Extras) *cobra.Command {
	s := suite{extent: usualExtent, place: place{env: env, local: true}}
	failovers, timed := 0, duels{suite: &s, scale: 1}
	cmd := &cobra.Command{
		Use: "compare [SERVICE...]", Short: "Compare the lock servers with etcd, ZooKeeper and Redlock", Long: compareLong,
		Example: "  gulm_bench compare etcd redlock --rounds 10", Args: cobra.OnlyValidArgs, ValidArgs: rivalNames,
		RunE: func(cmd *cobra.Command, names []string) error {
			if s.rounds < 1 || s.slice <= 0 || timed.scale < 1 || failovers < 0 {
				return tool.Usage("--rounds, --time and --scale must be positive, and --failovers not negative")
			}
			parts := []func(context.Context) error{s.runContests, s.runFeatures, timed.run, s.runIdle, s.runOutages}
			switch {
			case cmd.Flags().Changed("only"):
				if err := checkOnly(timed.chosen, names); err != nil {
					return err
				}
				names, parts = []string{duelRival}, []func(context.Context) error{timed.run}
			case len(names) == 0:
				names, timed.chosen = rivalNames, duelNames
			case slices.Contains(names, duelRival):
				timed.chosen = duelNames
			}
			var rivals []StartRival
			for i, name := range names {
				if slices.Contains(names[:i], name) {
					return tool.Usage("%s is named twice", name)
				}
				rivals = append(rivals, extras.Rivals[name])
			}
			if extras.Rivals == nil {
				return errNoExtras
			}
			if err := timed.check(cmd.Context()); err != nil {
				return err
			}
			s.kills, s.others = failovers, failovers
			if err := s.run(cmd.Context(), rivals, parts...); err != nil {
				return err
			}
			return show(env, s.rows, s.print)
		},
	}
	cmd.Flags().IntVar(&s.rounds, "rounds", s.rounds, "`NUMBER` of rounds per service and workload")
	duration.Var(cmd.Flags(), &s.slice, "time", s.slice, "duration `D` of a round")
	cmd.Flags().IntVar(&failovers, "failovers", failovers, "also measure `NUMBER` failovers per service and kind of fault")
	cmd.Flags().StringSliceVar(&timed.chosen, "only", nil, "measure only these `ROWS`, separated by commas: "+strings.Join(duelNames, ", "))
	cmd.Flags().IntVar(&timed.scale, "scale", timed.scale, "`FACTOR` for the watchers, names, jobs and locks of those rows")
	cmd.MarkFlagsMutuallyExclusive("only", "failovers")
	cmd.Flags().StringVar(&s.dir, "dir", "", "directory `DIR` for the servers' data (default: the temporary directory)")
	return cmd
}

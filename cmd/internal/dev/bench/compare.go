package bench

import (
	"context"
	"fmt"
	"slices"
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

// contests are the workloads in which all services do the same: callers that share a session never share a lock.
// Targets are multiples of the fastest rival's rate, with confirmed unlocks.
var contests = []struct {
	work string
	Load
	target string
}{
	{"pairs, 1 caller", Load{Callers: 1, Sessions: 1}, "0.8 x"},
	{"pairs, 16 callers", Load{Callers: 16, Sessions: 16}, "1.5 x"},
	{"pairs, 256 callers", Load{Callers: 256, Sessions: 16}, "5 x"},
	{"hand-offs, 16 callers in 16 sessions", Load{Callers: 16, Sessions: 16, Names: 1}, "1.6 x"},
}

// runContests measures them with both kinds of unlock, side by side with the rivals.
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
		services := []Service{s.service(options{wait: true}), s.service(options{})}
		for _, rival := range s.rivals {
			if c.Names == 0 || rival.Queues() {
				services = append(services, rival)
			}
		}
		result, err := contest{Load: c.Load, services: services, rounds: s.rounds, slice: s.slice}.run(ctx)
		if err != nil {
			return fmt.Errorf("%s: %w", c.work, err)
		}
		confirmed, unconfirmed, rivals := result.Services[0], result.Services[1], result.Services[2:]
		s.add(s.contestRow(c.work+", UnlockWait", c.target, confirmed, rivals))
		s.add(s.contestRow(c.work+", Unlock", "-", unconfirmed, rivals))
	}
	return nil
}

// contestRow sets lock_gulmd's figure against those of the rivals.
func (s *suite) contestRow(work, target string, own Figure, rivals []Figure) Row {
	own.Ratio = nil // it is that of UnlockWait to Unlock
	row := Row{Work: work, Target: target, Measured: rate(own), Rival: "-", Services: []Figure{own}}
	for _, rival := range s.rivals {
		s.setRival(&row, rival.Name(), "has no queue") // unless it has a figure
	}
	for _, f := range rivals {
		f.Ratio = compare(own.rates, f.rates)
		row.Services = append(row.Services, f)
		s.setLead(&row, f.Service, rate(f), f.Ratio)
	}
	return row
}

// setLead enters what a rival did, and how many times as fast lock_gulmd was. The row keeps the smallest lead.
func (s *suite) setLead(row *Row, name, text string, lead *Ratio) {
	if len(s.rivals) > 1 {
		text += "; " + lead.String()
	}
	s.setRival(row, name, text)
	if row.Ratio == nil || (lead != nil && lead.Median < row.Ratio.Median) {
		row.Ratio = lead
	}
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
them the same work in alternating rounds. Without an argument it runs all that the rows can use:

  etcd       concurrency.Mutex, with mutual TLS; needs etcd in $PATH
  zookeeper  the lock recipe; needs Debian's package zookeeper
  redlock    redsync with appendfsync always; needs redis-server in $PATH

lock_gulmd runs as installed, with mutual TLS and node daemons, and its binaries must be in $PATH.
A ratio divides the fastest other service's time by lock_gulmd's, round by round, so higher is better:
the median, with the minimum and maximum in brackets. --only selects among these rows, also by the
part before the slash:

  idle            the CPU time of idle servers
  job/run         "gulm_run -- true", to "etcdctl lock"; needs etcdctl in $PATH
  job/tool        the same with "gulm_tool run"
  job/lease       the same with gulm_run and a lease
  handoff         from one job of gulm_run to the next
  python/pause    a lock every 100 ms, to etcd over HTTP; needs deploy/examples in $PYTHONPATH
  python/loop     the same without a pause
  leader/vacancy  from a candidate's start until a watcher sees it lead, to etcd's Observe
  leader/change   from a resignation until the watchers see the successor
  pairs           the library's locks, with UnlockWait and with Unlock

The rows job, handoff, python and leader, and failover, are compared with etcd alone.`

func compareCommand(env *tool.Env, extras Extras) *cobra.Command {
	s, failovers := newSuite(env), 0
	var only []string
	cmd := &cobra.Command{
		Use: "compare [SERVICE...]", Short: "Compare the lock servers with etcd, ZooKeeper and Redlock", Long: compareLong,
		Example: "  gulm_bench compare etcd redlock --rounds 10", Args: cobra.OnlyValidArgs, ValidArgs: rivalNames,
		RunE: func(cmd *cobra.Command, names []string) error {
			if s.rounds < 1 || s.slice <= 0 || s.scale < 1 || failovers < 0 {
				return tool.Usage("--rounds, --time and --scale must be positive, and --failovers not negative")
			}
			chosen, names, err := choose(only, names)
			if err != nil {
				return err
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
			if s.binaries, err = findPrograms(cmd.Context(), chosen); err != nil {
				return err
			}
			s.kills, s.others = failovers, failovers
			if err := s.run(cmd.Context(), rivals, (&duels{suite: s, chosen: chosen}).run, s.runOutages); err != nil {
				return err
			}
			return show(env, s.rows, s.print)
		},
	}
	cmd.Flags().IntVar(&s.rounds, "rounds", s.rounds, "`NUMBER` of rounds per service and workload")
	duration.Var(cmd.Flags(), &s.slice, "time", s.slice, "duration `D` of a round")
	cmd.Flags().IntVar(&failovers, "failovers", failovers, "also measure `NUMBER` failovers per service and kind of fault")
	cmd.Flags().StringSliceVar(&only, "only", nil, "measure only these `ROWS`, separated by commas")
	cmd.Flags().IntVar(&s.scale, "scale", s.scale, "`FACTOR` for the nodes, jobs, locks and watchers of all rows but pairs")
	cmd.Flags().StringVar(&s.dir, "dir", "", "directory `DIR` for the servers' data (default: the temporary directory)")
	return cmd
}

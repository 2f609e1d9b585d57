package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"lock_gulmd/cmd/internal/tool"
)

// extent is how much the suite measures.
type extent struct {
	rounds          int
	slice           time.Duration
	kills, others   int // masters that fail
	sessions, locks int
}

var (
	usualExtent = extent{rounds: 5, slice: 2 * time.Second, kills: 15, others: 5, sessions: 1000, locks: 1000000}
	shortExtent = extent{rounds: 1, slice: 100 * time.Millisecond, kills: 1, others: 1, sessions: 10, locks: 1000}
)

// Row is one line of the suite's table.
type Row struct {
	Work     string `json:"work"`
	Target   string `json:"target"`
	Measured string `json:"measured"`
	// Rival is what the other lock service did, "-" without one.
	Rival string `json:"rival"`
}

// suite measures one row after the other.
type suite struct {
	extent
	place
	rival Rival // may be nil
	rows  []Row
}

// contests are the works that the suite and compare have in common. Each has the targets of its services but the last,
// as multiples of the rival's rate.
var contests = []struct {
	work string
	Load
	how     []options
	targets []string
}{
	{"pairs, 1 caller", Load{Callers: 1, Sessions: 1}, []options{{}, {wait: true}}, []string{"4 x", "2.5 x"}},
	{"pairs, 16 callers", Load{Callers: 16, Sessions: 1}, []options{{}}, []string{"-"}},
	{"pairs, 256 callers", Load{Callers: 256, Sessions: 1}, []options{{}}, []string{"15 x"}},
	{"hand-offs, 16 callers in 3 sessions", Load{Callers: 16, Sessions: 3, Names: 1}, []options{{cache: true}}, []string{"20 x"}},
	{"hand-offs, 16 callers in 16 sessions", Load{Callers: 16, Sessions: 16, Names: 1}, []options{{}}, []string{"the floor"}},
}

// runContests measures them, each beside the rival if there is one.
func (s *suite) runContests(ctx context.Context) error {
	for _, c := range contests {
		var services []Service
		for _, how := range c.how {
			services = append(services, s.service(how))
		}
		if s.rival != nil {
			services = append(services, s.rival)
		}
		result, err := contest{work: c.work, Load: c.Load, services: services, rounds: s.rounds, slice: s.slice}.run(ctx)
		if err != nil {
			return fmt.Errorf("%s: %w", c.work, err)
		}
		for i, target := range c.targets {
			f := result.Services[i]
			row := Row{Work: c.work, Target: target, Measured: rate(f), Rival: "-"}
			if c.how[i].wait {
				row.Work += ", UnlockWait"
			}
			if s.rival != nil {
				row.Measured = f.Ratio.String() + ": " + row.Measured
				row.Rival = rate(result.Services[len(result.Services)-1])
			}
			s.add(row)
		}
	}
	return nil
}

// rate formats the speed of a service.
func rate(f Figure) string {
	return fmt.Sprintf("%s/s, p50 %s, p99 %s", thousands(f.PerSecond), inUnits(f.P50), inUnits(f.P99))
}

// runOwn measures what has no counterpart.
func (s *suite) runOwn(ctx context.Context) error {
	for _, w := range []struct {
		work, target string
		how          options
	}{
		{"cached pairs, 1 caller", "5,000,000/s, 0 messages", options{cache: true}},
		{"fcntl lock and unlock, 1 caller", "100,000/s", options{cache: true, ranges: true}},
	} {
		result, err := contest{Load: Load{Callers: 1, Sessions: 1}, services: []Service{s.service(w.how)}, rounds: s.rounds, slice: s.slice}.run(ctx)
		if err != nil {
			return fmt.Errorf("%s: %w", w.work, err)
		}
		f := result.Services[0]
		s.add(Row{Work: w.work, Target: w.target, Measured: rate(f) + ", " + messages(f.Messages) + " messages a pair", Rival: "-"})
	}
	return nil
}

// runOutages makes masters fail.
func (s *suite) runOutages(ctx context.Context) error {
	for _, fault := range []struct {
		work, target string
		how          Fault
		tries        int
	}{
		{"master killed: outage", "median 50 ms, p99 300 ms", Kill, s.kills},
		{"master stopped: outage", "1.2 s", Stop, s.others},
		{"master shut down: outage", "30 ms", Shutdown, s.others},
	} {
		o, err := measureOutages(ctx, s.service(options{}), s.servers, fault.how, fault.tries)
		if err != nil {
			return fmt.Errorf("%s: %w", fault.work, err)
		}
		row := Row{Work: fault.work, Target: fault.target, Measured: spread(o), Rival: "-"}
		if s.rival != nil && fault.how == Kill { // a client of etcd may wait for a stopped server without end
			if o, err = measureOutages(ctx, s.rival, s.rival, fault.how, min(s.others, fault.tries)); err != nil {
				return fmt.Errorf("%s, %s: %w", fault.work, s.rival.Name(), err)
			}
			row.Rival = spread(o)
		}
		s.add(row)
	}
	return nil
}

// spread formats outages.
func spread(o *Outages) string {
	return fmt.Sprintf("median %s, longest of %d %s", inUnits(o.Median), len(o.Each), inUnits(o.Longest))
}

// runCrowds measures idle sessions and held locks, each with servers of their own.
func (s *suite) runCrowds(ctx context.Context) error {
	where := s.place
	err := where.use(ctx, s.sessions, func(ctx context.Context) error {
		c, err := measureCrowd(ctx, where.service(options{}), where.servers, s.sessions, 2*s.slice)
		if err == nil {
			s.add(Row{
				Work: thousands(float64(c.Sessions)) + " idle sessions: the master's processor", Target: "5 % of a core",
				Measured: fmt.Sprintf("%s %% of a core (%s %% without them)", digits(*c.With), digits(*c.Without)), Rival: "-",
			})
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("idle sessions: %w", err)
	}

	where = s.place
	err = where.use(ctx, localNodes, func(ctx context.Context) error {
		h, err := measureHeld(ctx, where.service(options{}), where.servers, s.locks)
		if err != nil {
			return err
		}
		work := thousands(float64(h.Locks)) + " held locks: "
		s.add(Row{Work: work + "memory of a server", Target: "250 MB", Measured: digits(slices.Max(h.Megabytes)) + " MB", Rival: "-"})
		s.add(Row{Work: work + "restart of all servers", Target: "3 s", Measured: inUnits(*h.RestartSeconds * 1000), Rival: "-"})
		return nil
	})
	if err != nil {
		return fmt.Errorf("held locks: %w", err)
	}
	return nil
}

// add adds a row, and shows it to who waits for the table.
func (s *suite) add(r Row) {
	s.rows = append(s.rows, r)
	fmt.Fprintf(s.env.Stderr, "%s: %s\n", r.Work, r.Measured)
}

// run starts the servers of both services and calls the parts.
func (s *suite) run(ctx context.Context, extras Extras, parts ...func(context.Context) error) error {
	return s.use(ctx, localNodes, func(ctx context.Context) (err error) {
		if extras.StartRival != nil {
			if s.rival, err = extras.StartRival(ctx, s.dir); err != nil {
				return err
			}
			defer func() { err = errors.Join(err, s.rival.Close()) }()
		}
		for _, part := range parts {
			if err := part(ctx); err != nil {
				return err
			}
		}
		return nil
	})
}

// print prints the table in Markdown.
func (s *suite) print(w io.Writer) error {
	rival := "other service"
	if s.rival != nil {
		rival = s.rival.Name()
	}
	var text strings.Builder
	fmt.Fprintf(&text, "| work | target | measured | %s |\n|---|---|---|---|\n", rival)
	for _, r := range s.rows {
		fmt.Fprintf(&text, "| %s | %s | %s | %s |\n", r.Work, r.Target, r.Measured, r.Rival)
	}
	_, err := io.WriteString(tool.Verbatim(w), text.String())
	return err
}

func suiteCommand(env *tool.Env, extras Extras) *cobra.Command {
	s := suite{extent: usualExtent, place: place{env: env, local: true}}
	short := false
	cmd := &cobra.Command{
		Use: "suite", Short: "Run the standard benchmarks and print a Markdown table", Example: "  gulm_bench suite >table.md",
		Long: `Runs the standard benchmarks against lock servers on this host and prints a Markdown table. It takes
less than ten minutes; keep the host otherwise idle. The binary built from cmd/gulm_bench/full also
measures etcd.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if short {
				s.extent = shortExtent
			}
			if err := s.run(cmd.Context(), extras, s.runOutages, s.runContests, s.runOwn); err != nil {
				return err
			}
			if err := s.runCrowds(cmd.Context()); err != nil {
				return err
			}
			return show(env, s.rows, s.print)
		},
	}
	cmd.Flags().BoolVar(&short, "short", false, "run each benchmark briefly, as a smoke test")
	cmd.Flags().StringVar(&s.dir, "dir", "", "directory `DIR` for the servers' data (default: the temporary directory)")
	return cmd
}

func compareCommand(env *tool.Env, extras Extras) *cobra.Command {
	s := suite{extent: usualExtent, place: place{env: env, local: true}}
	cmd := &cobra.Command{
		Use: "compare etcd", Short: "Compare the lock servers with etcd", Example: "  gulm_bench compare etcd --rounds 10",
		Long: `Runs three lock servers and three etcd members on this host, and gives both the same workloads in
alternating rounds. etcd must be in $PATH and is used through its client library
(concurrency.Mutex). Ratios are medians of paired rounds, with the minimum and maximum in brackets.`,
		Args: cobra.MatchAll(cobra.ExactArgs(1), cobra.OnlyValidArgs), ValidArgs: []string{"etcd"},
		RunE: func(cmd *cobra.Command, _ []string) error {
			if s.rounds < 1 || s.slice <= 0 {
				return tool.Usage("--rounds and --time must be positive")
			}
			if extras.StartRival == nil {
				return errNoExtras
			}
			if err := s.run(cmd.Context(), extras, s.runContests); err != nil {
				return err
			}
			return show(env, s.rows, s.print)
		},
	}
	cmd.Flags().IntVar(&s.rounds, "rounds", s.rounds, "`NUMBER` of rounds per service and workload")
	cmd.Flags().DurationVar(&s.slice, "time", s.slice, "duration `D` of a round")
	cmd.Flags().StringVar(&s.dir, "dir", "", "directory `DIR` for the servers' data (default: the temporary directory)")
	return cmd
}

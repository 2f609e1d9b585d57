package bench

import (
	"cmp"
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
	// Rival is what the first other lock service did, "-" without one.
	Rival string `json:"rival"`
	// Rivals is what each of the other services did, by name.
	Rivals map[string]string `json:"rivals,omitempty"`
	// Services are the figures of a compared workload, lock_gulmd's first.
	Services []Figure `json:"services,omitempty"`
	// Ratio is the fastest other service's time divided by lock_gulmd's.
	Ratio *Ratio `json:"ratio,omitempty"`
}

// suite measures one row after the other.
type suite struct {
	extent
	place
	// scale multiplies the inputs.
	scale  int
	rivals []Rival
	rows   []Row
}

// newSuite returns one whose callers reach the lock servers as in an installed cluster.
func newSuite(env *tool.Env) *suite {
	return &suite{extent: usualExtent, place: place{env: env, local: true, installed: true}, scale: 1}
}

// features are the workloads that have no counterpart in other services.
var features = []struct {
	work string
	Load
	how options
}{
	{"pairs, 16 callers in one session, Unlock", Load{Callers: 16, Sessions: 1}, options{}},
	{"pairs, 256 callers in one session, Unlock", Load{Callers: 256, Sessions: 1}, options{}},
	{"hand-offs, 16 callers in 3 sessions, cached", Load{Callers: 16, Sessions: 3, Names: 1}, options{cache: true}},
	{"pairs, 1 caller, cached", Load{Callers: 1, Sessions: 1}, options{cache: true}},
	{"byte-range pairs, 1 caller, cached", Load{Callers: 1, Sessions: 1}, options{cache: true, ranges: true}},
}

// runFeatures measures them.
func (s *suite) runFeatures(ctx context.Context) error {
	for _, c := range features {
		result, err := contest{Load: c.Load, services: []Service{s.service(c.how)}, rounds: s.rounds, slice: s.slice}.run(ctx)
		if err != nil {
			return fmt.Errorf("%s: %w", c.work, err)
		}
		s.add(Row{Work: c.work, Target: "-", Measured: rate(result.Services[0]), Rival: "-"})
	}
	return nil
}

// rate formats the speed of a service.
func rate(f Figure) string {
	return fmt.Sprintf("%s/s, p50 %s, p99 %s", thousands(f.MedianPerSecond), inUnits(f.P50), inUnits(f.P99))
}

// faultSeries is a way in which masters fail, and how often.
type faultSeries struct {
	work, target string
	how          Fault
	tries        int
}

func (e extent) faults() []faultSeries {
	return []faultSeries{
		{"master killed: outage", "median 50 ms, p99 300 ms", Kill, e.kills},
		{"master stopped: outage", "1.2 s", Stop, e.others},
		{"master shut down: outage", "30 ms", Shutdown, e.others},
	}
}

// runOutages makes masters fail.
func (s *suite) runOutages(ctx context.Context) error {
	if s.others == 0 {
		return nil
	}
	for _, fault := range s.faults() {
		o, err := measureOutages(ctx, s.service(options{}), s.servers, fault.how, fault.tries)
		if err != nil {
			return fmt.Errorf("%s: %w", fault.work, err)
		}
		row := Row{Work: fault.work, Target: fault.target, Measured: spread(o), Rival: "-"}
		for _, rival := range s.rivals {
			if servers, ok := rival.(Failover); ok && fault.how != Shutdown {
				if o, err = measureOutages(ctx, servers.Impatient(), servers, fault.how, s.others); err != nil {
					return fmt.Errorf("%s, %s: %w", fault.work, rival.Name(), err)
				}
				s.setRival(&row, rival.Name(), spread(o))
			}
		}
		s.add(row)
	}
	return nil
}

// spread formats outages.
func spread(o *Outages) string {
	return fmt.Sprintf("median %s, longest of %d %s", inUnits(o.Median), len(o.Each), inUnits(o.Longest))
}

// runCrowds measures idle sessions and held locks, each with servers of their own and with direct logins.
func (s *suite) runCrowds(ctx context.Context) error {
	where := place{env: s.env, local: true, dir: s.dir}
	err := where.use(ctx, s.sessions, func(ctx context.Context) error {
		c, err := measureCrowd(ctx, where.service(options{}), where.servers, s.sessions, 2*s.slice)
		if err == nil {
			s.add(Row{
				Work: thousands(float64(c.Sessions)) + " idle sessions: the master's CPU", Target: "5 % of a core",
				Measured: fmt.Sprintf("%s %% of a core (%s %% without them)", digits(*c.With), digits(*c.Without)), Rival: "-",
			})
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("idle sessions: %w", err)
	}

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

// add adds a row with its ratio in front, and shows it to who waits for the table.
func (s *suite) add(r Row) {
	if r.Ratio != nil {
		r.Measured = r.Ratio.String() + ": " + r.Measured
	}
	s.rows = append(s.rows, r)
	fmt.Fprintf(s.env.Stderr, "%s: %s\n", r.Work, r.Measured)
}

// run starts the lock servers and those of the rivals, and calls the parts.
func (s *suite) run(ctx context.Context, rivals []StartRival, parts ...func(context.Context) error) error {
	return s.use(ctx, localNodes*s.scale, func(ctx context.Context) (err error) {
		for _, start := range rivals {
			rival, startErr := start(ctx, s.dir)
			if startErr != nil {
				return startErr
			}
			defer func() { err = errors.Join(err, rival.Close()) }()
			s.rivals = append(s.rivals, rival)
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
	var names []string
	for _, rival := range s.rivals {
		names = append(names, rival.Name())
	}
	if len(names) == 0 {
		names = []string{"other service"}
	}
	var text strings.Builder
	fmt.Fprintf(&text, "| work | target | measured | %s |\n|---|---|---|%s\n", strings.Join(names, " | "), strings.Repeat("---|", len(names)))
	for _, r := range s.rows {
		cells := []string{r.Work, r.Target, r.Measured, r.Rival}
		for _, name := range names[1:] {
			cells = append(cells, cmp.Or(r.Rivals[name], "-"))
		}
		fmt.Fprintf(&text, "| %s |\n", strings.Join(cells, " | "))
	}
	_, err := io.WriteString(tool.Verbatim(w), text.String())
	return err
}

func suiteCommand(env *tool.Env, extras Extras) *cobra.Command {
	s, short := newSuite(env), false
	cmd := &cobra.Command{
		Use: "suite", Short: "Run the standard benchmarks and print a Markdown table", Example: "  gulm_bench suite >table.md",
		Long: `Runs the standard benchmarks against lock servers on this host and prints a Markdown table. It takes
about ten minutes; keep the host otherwise idle. Clients use gulm_noded and mutual TLS, like an
installed cluster; only the idle sessions and held locks log in directly. The binary built from
cmd/gulm_bench/full also measures etcd, as "gulm_bench compare" does.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if short {
				s.extent = shortExtent
			}
			var rivals []StartRival
			if etcd := extras.Rivals["etcd"]; etcd != nil {
				rivals = append(rivals, etcd)
			}
			if err := s.run(cmd.Context(), rivals, s.runOutages, s.runContests, s.runFeatures); err != nil {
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

// Command fence_node fences one node by hand: one round over the methods that the
// master would use.
//
//	fence_node [-h] [-V] [-v] [--yes] [--config DIR] NODE
//
// It first asks the lock servers for the state of the node:
//
//   - If the node is logged in, or no server says whether it is, the operator has to type
//     its name, unless --yes is given.
//   - If the node is expired, the watchdog that it reported at login counts, as it does
//     for the master. A node that is logged in still feeds its watchdog.
//   - What the servers know of the node's outlets counts: one that is off already proves
//     nothing unless it has reported on before.
//
// Agents are found and run as by the servers: in agent_path of lock_gulmd.toml, or of
// GULM_AGENT_PATH. With fence_command in cluster.ccs that program is run. A fence_node that
// is called by that program runs the methods of nodes.ccs.
//
// Afterwards the run is recorded in the servers' ledger. For the servers it is no proof:
// if they have expired the node, they fence it themselves and count only their own
// success, or an acknowledgement by gulm_tool ack. They do finish a power-on that has failed
// or was interrupted.
//
// Exit status: 0 the node is fenced, 1 it is not, 2 wrong usage or an unusable
// configuration, 4 nodes.ccs has no such node.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/internal/serverconf"
	"lock_gulmd/cmd/internal/version"
	"lock_gulmd/fence"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// Exit statuses.
const (
	exitFenced      = 0
	exitNotFenced   = 1
	exitUsage       = 2
	exitUnknownNode = 4
)

const usage = `usage: fence_node [-h] [-V] [-v] [--yes] [--config DIR] NODE

Fences NODE manually: tries its fence methods from nodes.ccs in order until one succeeds.

  --config DIR  directory with cluster.ccs, nodes.ccs and fence.ccs
  --yes, -O     do not ask, even if the node is logged in or no lock server responds
  -v            show the output of the fence agents
  -V            show the version
  -h            show this help

Exit status:
  0  the node was fenced
  1  the node was not fenced
  2  usage or configuration error
  4  no such node
`

func main() {
	fence.Supervise()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	code := run(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr)
	stop()
	os.Exit(code)
}

// options is the parsed command line.
type options struct {
	config        string
	help, version bool
	verbose, sure bool
	node          string
}

// parse reads the command line. A node is required except with -h or -V.
func parse(args []string) (options, error) {
	var o options
	flags := flag.NewFlagSet("fence_node", flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	flags.StringVar(&o.config, "config", "", "")
	flags.BoolVar(&o.verbose, "v", false, "")
	flags.BoolVar(&o.version, "V", false, "")
	flags.BoolVar(&o.sure, "yes", false, "")
	flags.BoolVar(&o.sure, "O", false, "") // of GFS 6.0, where nothing was asked

	err := flags.Parse(args)
	switch {
	case errors.Is(err, flag.ErrHelp):
		o.help = true
		return o, nil
	case err != nil:
		return o, err
	case !o.version && flags.NArg() != 1:
		return o, fmt.Errorf("want the name of one node, got %d", flags.NArg())
	}
	o.node = flags.Arg(0)
	return o, nil
}

// run runs one command line and returns the exit status.
func run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	o, err := parse(args)
	switch {
	case err != nil:
		fmt.Fprintf(stderr, "fence_node: %v\n%s", err, usage)
		return exitUsage
	case o.help:
		fmt.Fprint(stdout, usage)
		return exitFenced
	case o.version:
		fmt.Fprintf(stdout, "fence_node %s\n", version.String())
		return exitFenced
	}

	cfg, runner, err := load(o, stderr)
	if err != nil {
		fmt.Fprintf(stderr, "fence_node: %v\n", err)
		return exitUsage
	}
	if cfg.LeasesOnly() {
		fmt.Fprintln(stderr, "fence_node: this cluster has leases only and fences no machine")
		return exitUsage
	}
	plan, ok := cfg.FencePlan(o.node)
	if !ok {
		fmt.Fprintf(stderr, "fence_node: nodes.ccs has no node %q%s\n", o.node, cfg.DidYouMean(o.node))
		return exitUnknownNode
	}

	// Who runs fence_command has decided already.
	o.sure = o.sure || os.Getenv(fence.EnvCommand) != ""
	s := askServers(ctx, o, stdout, stderr)
	if err := s.confirm(o, stdin, stdout); err != nil {
		fmt.Fprintf(stderr, "fence_node: %v\n", err)
		return exitNotFenced
	}
	return runPlan(ctx, runner, s, plan, stdout, stderr)
}

// load finds and reads the configuration. The runner is that of the servers; with -v it
// logs to stderr. Faults in the settings of the servers are only printed, since a node must
// be fenced also when a server could not start.
func load(o options, stderr io.Writer) (*ccs.Config, *fence.Runner, error) {
	dir, _, err := ccs.Find(o.config)
	if err != nil {
		return nil, nil, err
	}
	cfg, err := serverconf.FenceConfig(dir)
	if err != nil {
		return nil, nil, err
	}
	if os.Getenv(fence.EnvCommand) != "" {
		methods := *cfg
		methods.Lock.FenceCommand = ""
		cfg = &methods
	}

	var log *slog.Logger
	if o.verbose {
		log = slog.New(slog.NewTextHandler(stderr, nil))
	}
	runner, faults := serverconf.FenceRunner(dir, log)
	for _, fault := range faults {
		fmt.Fprintf(stderr, "fence_node: %s\n", fault)
	}
	return cfg, runner, nil
}

// runPlan runs the plan once, prints each attempt, records the run and returns the exit
// status.
func runPlan(ctx context.Context, runner *fence.Runner, s *servers, plan fence.Plan, stdout, stderr io.Writer) int {
	if s.node.GetState() == gulmv1.NodeState_NODE_STATE_EXPIRED && !s.node.GetPhysical() { // otherwise no locks wait for this run
		plan = plan.OnGuest()
	}
	plan.Watchdog, plan.Expiry = s.watchdog()
	plan.MayPing, plan.MayBeSuspended = s.mayPing, plan.LeftSuspended(s.attempts())
	// Only as fence_command are the locks retained until this run ends. The next run may not learn of an on
	// that this one gave up, and could succeed by another method.
	plan.Released = os.Getenv(fence.EnvCommand) == "" || len(plan.Methods) > 1
	noteOff := continueFence(&plan, stderr)
	report, err := runner.Run(ctx, plan, fence.Hooks{
		Off: noteOff,
		End: func(a fence.Attempt) { printAttempt(stdout, a) },
		Trust: func(o fence.Outlet) fence.Trust {
			if s.ledger == nil && plan.NeedsAnswer(o) {
				return fence.TrustUnknown // its sbd has to answer now
			}
			return s.trust(o)
		},
	})
	s.record(report)
	for _, feed := range runner.Refine(plan).LeftOff(report) {
		fmt.Fprintf(stderr, "fence_node: device %s may have left %s off: switch it on, unless gulm_tool status says that the lock servers do\n",
			feed.Device, plan.Node)
	}

	if report.Fenced {
		fmt.Fprintf(stdout, "%s: fenced by %s\n", plan.Node, report.Method)
		return exitFenced
	}
	if errors.Is(err, fence.ErrPlan) && len(report.Attempts) == 0 {
		fmt.Fprintf(stderr, "fence_node: %v\n", err)
		return exitUsage
	}

	why := "no method succeeded"
	if ctx.Err() != nil {
		why = context.Cause(ctx).Error() + "; the agent was killed, but what it had sent to the device may still take effect"
	}
	fmt.Fprintf(stderr, "%s: not fenced: %s\n", plan.Node, why)
	return exitNotFenced
}

// printAttempt prints an attempt, and after a failed one the agent's last lines.
func printAttempt(w io.Writer, a fence.Attempt) {
	fmt.Fprintf(w, "%v (%v)\n", a, a.Duration.Round(time.Millisecond))
	if a.Outcome.OK() || a.Tail == "" {
		return
	}
	for line := range strings.Lines(a.Tail) {
		fmt.Fprintf(w, "    %s\n", strings.TrimSuffix(line, "\n"))
	}
}

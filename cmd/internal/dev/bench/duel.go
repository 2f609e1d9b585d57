package bench

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"time"

	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/internal/tool"
)

// The duels time what surrounds the locks, on the path of an installed cluster. Each has two sides, and lower is better.

// duelNames are the values of --only, in the order of the table's rows.
var duelNames = []string{"leader", "python", "handoff", "listing"}

// duelRival is the one of rivalNames that is a JobRival.
const duelRival = "etcd"

// checkOnly checks the value of --only beside the named services.
func checkOnly(rows, services []string) error {
	if len(rows) == 0 || slices.ContainsFunc(rows, func(row string) bool { return !slices.Contains(duelNames, row) }) {
		return tool.Usage("--only %q: want some of %s", strings.Join(rows, ","), strings.Join(duelNames, ", "))
	}
	if slices.ContainsFunc(services, func(name string) bool { return name != duelRival }) {
		return tool.Usage("the rows of --only are compared with %s alone", duelRival)
	}
	return nil
}

// roundLimit ends a side that hangs.
const roundLimit = 5 * time.Minute

// JobService is a lock service with elections, a command that runs jobs, and a way to lock from Python.
type JobService interface {
	// Lead opens a session and waits to be elected. It then calls lead, and ends the session.
	Lead(ctx context.Context, name, value string, lead func()) error
	// Watch calls saw with the value of each leader until ctx ends. Each number has a connection of its own.
	Watch(ctx context.Context, name string, number int, saw func(value string)) error
	// Job returns the command that runs argv under the lock of an election, as the job with this number.
	Job(ctx context.Context, name string, number int, argv ...string) *exec.Cmd
	// Waiting returns how many candidates and jobs wait for that lock.
	Waiting(ctx context.Context, name string) (int, error)
	// Python returns the command that runs a script after a definition of pair(name), which locks and unlocks.
	Python(ctx context.Context, script string) *exec.Cmd
}

// JobRival is implemented by the rival that the duels are against.
type JobRival interface {
	// Jobs connects to the master. The caller must call done.
	Jobs(ctx context.Context) (service JobService, done func() error, err error)
}

// side measures one round, and returns its time in milliseconds.
type side func(ctx context.Context) (float64, error)

// duels runs the chosen ones of duelNames.
type duels struct {
	*suite
	chosen []string
	// scale multiplies the inputs.
	scale int

	own   installedJobs
	other JobService
	// otherName is the rival's.
	otherName string
}

// check returns what the duels lack on this host, so that a long run does not fail near its end.
func (d *duels) check(ctx context.Context) error {
	if len(d.chosen) == 0 {
		return nil
	}
	for _, program := range []string{toolBinary, localcluster.NodeBinary} {
		if _, err := exec.LookPath(program); err != nil {
			return &tool.Advised{Err: err, Advice: "go build -o DIR/ ./cmd/..., and add DIR to $PATH"}
		}
	}
	if _, err := exec.LookPath("etcdctl"); err != nil && slices.Contains(d.chosen, "handoff") {
		return &tool.Advised{Err: err, Advice: "install the package etcd-client"}
	}
	if !slices.Contains(d.chosen, "python") {
		return nil
	}
	if _, err := output(exec.CommandContext(ctx, "python3", "-B", "-c", "import gulm_lock")); err != nil {
		return &tool.Advised{Err: err, Advice: "install python3, and add the directory deploy/examples to $PYTHONPATH"}
	}
	return nil
}

// run starts lock servers with TLS and node daemons, and adds the rows.
func (d *duels) run(ctx context.Context) (err error) {
	at := slices.IndexFunc(d.rivals, func(r Rival) bool { _, ok := r.(JobRival); return ok })
	if at < 0 {
		return nil
	}
	other, done, err := d.rivals[at].(JobRival).Jobs(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, done()) }()

	// The daemon in this binary is that of a development cluster, which would also run a job that gets no cgroup.
	daemon, err := exec.LookPath(localcluster.NodeBinary)
	if err != nil {
		return err
	}
	servers, err := startServers(ctx, d.dir, localcluster.Config{
		Nodes: localcluster.Names("n", localNodes), TLS: true, Binaries: map[string]string{localcluster.NodeBinary: daemon},
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, servers.Close()) }()
	if err := servers.startDaemons(ctx); err != nil {
		return err
	}

	d.own, d.other, d.otherName = installedJobs{servers}, other, d.rivals[at].Name()
	parts := map[string]func(context.Context) error{"leader": d.leaders, "python": d.python, "handoff": d.handOffs, "listing": d.listing}
	for _, name := range duelNames {
		if !slices.Contains(d.chosen, name) {
			continue
		}
		if err := parts[name](ctx); err != nil {
			return err
		}
	}
	return nil
}

// against adds the row of a duel with the rival.
func (d *duels) against(ctx context.Context, work, target string, sideOf func(JobService) side) error {
	row, theirs, err := duelRow(ctx, work, target, d.rounds, sideOf(d.own), sideOf(d.other))
	if err != nil {
		return err
	}
	d.setRival(&row, d.otherName, theirs)
	d.add(row)
	return nil
}

// duelRow lets two sides take turns. It returns the row with the ratio of the first to the second, and the median time of the second.
func duelRow(ctx context.Context, work, target string, rounds int, first, second side) (row Row, theirs string, err error) {
	var times [2][]float64
	for range rounds {
		for i, measure := range [...]side{first, second} {
			round, cancel := context.WithTimeout(ctx, roundLimit)
			ms, err := measure(round)
			cancel()
			if err != nil {
				return Row{}, "", fmt.Errorf("%s: %w", work, err)
			}
			times[i] = append(times[i], ms)
		}
	}
	ratio := compare(times[0], times[1])
	row = Row{Work: work, Target: "at most " + target + " x", Measured: ratio.String() + ": " + inUnits(median(times[0])), Rival: "-", Ratio: ratio}
	return row, inUnits(median(times[1])), nil
}

// output runs a command and returns what it has printed. An error has the last line of its standard error.
func output(cmd *exec.Cmd) (string, error) {
	var out, errs strings.Builder
	if cmd.Stdout == nil {
		cmd.Stdout = &out
	}
	cmd.Stderr = &errs
	if err := cmd.Run(); err != nil {
		return "", fmt.Errorf("%s: %w: %s", cmd.Args[0], err, localcluster.LastLine(errs.String()))
	}
	return out.String(), nil
}

// awaitWaiting returns when so many wait for a lock, and their processes have had time to become idle.
func (d *duels) awaitWaiting(ctx context.Context, service JobService, name string, count int) error {
	for {
		waiting, err := service.Waiting(ctx, name)
		if err != nil {
			return err
		}
		if waiting >= count {
			return sleep(ctx, min(d.slice, 100*time.Millisecond))
		}
		if err := sleep(ctx, 10*time.Millisecond); err != nil {
			return err
		}
	}
}

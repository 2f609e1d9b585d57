package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/tool"
)

// The inputs at scale 1.
const (
	startedJobs = 20
	pausedPairs = 10
	loopedPairs = 100
	waitingJobs = 8
)

const (
	// jobTime is long enough for each job to be set up. One that ends at once would hide that cost.
	jobTime = 70 * time.Millisecond
	// pythonPause is the work of a program between two locks.
	pythonPause = 100 * time.Millisecond
)

// pythonLoop prints the median milliseconds of some pairs, with a pause of some seconds before each.
const pythonLoop = `
import statistics, time
times = []
for i in range(%d):
    time.sleep(%g)
    began = time.perf_counter()
    pair("row" + str(i))
    times.append(time.perf_counter() - began)
print(1000 * statistics.median(times))
`

func countOf(n int, noun string) string { return tool.Count(uint64(n), noun) }

// pythonLocks returns the comparison of a lock and unlock from a Python program.
func pythonLocks(target string, pairs int, pause time.Duration) func(*duels, context.Context) error {
	return func(d *duels, ctx context.Context) error {
		work := fmt.Sprintf("Python, %s, %d ms between them", countOf(pairs*d.scale, "lock"), pause.Milliseconds())
		return d.against(ctx, work, target, func(service JobService) side {
			return func(ctx context.Context) (float64, error) {
				printed, err := output(service.Python(ctx, fmt.Sprintf(pythonLoop, pairs*d.scale, pause.Seconds())))
				if err != nil {
					return 0, err
				}
				return strconv.ParseFloat(strings.TrimSpace(printed), 64)
			}
		})
	}
}

// starts returns the comparison of a job that does nothing, from the start of a launcher to its exit.
func starts(target string, launcher ...string) func(*duels, context.Context) error {
	return func(all *duels, ctx context.Context) error {
		d, jobs := *all, startedJobs*all.scale
		d.own.launcher = launcher
		return d.against(ctx, strings.Join(launcher, " ")+" -- true, "+countOf(jobs, "job"), target, func(service JobService) side {
			return func(ctx context.Context) (float64, error) {
				times := make([]float64, jobs)
				for i := range times {
					job := service.Job(ctx, "job"+strconv.Itoa(i), 0, "true")
					began := time.Now()
					if _, err := output(job); err != nil {
						return 0, err
					}
					times[i] = milliseconds(time.Since(began))
				}
				return median(times), nil
			}
		})
	}
}

// handOffs measures the time that a lock spends between two jobs.
func (d *duels) handOffs(ctx context.Context) error {
	jobs := waitingJobs * d.scale
	return d.against(ctx, fmt.Sprintf("hand-off between %d jobs of %s", jobs, inUnits(milliseconds(jobTime))), "2 x", func(service JobService) side {
		return func(ctx context.Context) (float64, error) { return d.drainQueue(ctx, service, jobs) }
	})
}

// drainQueue queues jobs behind a leader. It returns the time from its resignation to the last exit, per job and without the work.
func (d *duels) drainQueue(ctx context.Context, service JobService, jobs int) (float64, error) {
	const name = "queue"
	var began time.Time
	all, ctx := errgroup.WithContext(ctx)
	all.Go(func() error {
		var queued error
		err := service.Lead(ctx, name, "first", func() {
			for number := range jobs {
				all.Go(func() error {
					_, err := output(service.Job(ctx, name, number, "sleep", fmt.Sprint(jobTime.Seconds())))
					return err
				})
			}
			queued = d.awaitWaiting(ctx, service, name, jobs)
			began = time.Now()
		})
		return errors.Join(queued, err)
	})
	err := all.Wait()
	return milliseconds(time.Since(began)/time.Duration(jobs) - jobTime), err
}

// installedJobs is lock_gulmd as a JobService, through its node daemons.
type installedJobs struct {
	*localServers
	// launcher is how the command line of a job begins.
	launcher []string
}

// Lead implements JobService.
func (j installedJobs) Lead(ctx context.Context, name, value string, lead func()) error {
	return client.Lead(ctx, name, func(context.Context, uint64) error {
		lead()
		return nil
	}, client.WithConfig(j.daemonLogin(0)), client.WithAnnounce(value))
}

// Watch implements JobService.
func (j installedJobs) Watch(ctx context.Context, name string, number int, saw func(value string)) error {
	for leader, err := range client.WatchLeader(ctx, name, client.WithConfig(j.daemonLogin(1+number))) {
		if err != nil {
			return err
		}
		saw(leader.Value)
	}
	return nil
}

// command returns a command on the node with index i.
func (j installedJobs) command(ctx context.Context, i int, program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = append(os.Environ(), "GULM_SOCKET="+j.daemonLogin(i).Socket)
	return cmd
}

// Job implements JobService.
func (j installedJobs) Job(ctx context.Context, name string, number int, argv ...string) *exec.Cmd {
	return j.command(ctx, number, j.launcher[0], slices.Concat(j.launcher[1:], []string{"--lock", name, "--"}, argv)...)
}

// Waiting implements JobService. Only one lock is contended at a time.
func (j installedJobs) Waiting(ctx context.Context, _ string) (int, error) {
	status, err := j.MasterStatus(ctx)
	return int(status.GetWaiters()), err
}

// Python implements JobService with the helper of deploy/examples.
func (j installedJobs) Python(ctx context.Context, script string) *exec.Cmd {
	const pair = `
from gulm_lock import gulm_lock
def pair(name):
    with gulm_lock(name) as lock:
        lock.check()
`
	return j.command(ctx, 0, python, "-B", "-c", pair+script)
}

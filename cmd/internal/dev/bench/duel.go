package bench

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"lock_gulmd/cmd/internal/dev/localcluster"
)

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

// duels runs comparisons. Most have two sides, lock_gulmd and the JobRival.
type duels struct {
	*suite
	chosen []comparison

	own   installedJobs
	other JobService
	// otherName is the rival's.
	otherName string
}

// run adds the rows.
func (d *duels) run(ctx context.Context) (err error) {
	d.own = installedJobs{d.servers, []string{runBinary}}
	for _, rival := range d.rivals {
		if jobs, ok := rival.(JobRival); ok {
			var done func() error
			if d.other, done, err = jobs.Jobs(ctx); err != nil {
				return err
			}
			defer func() { err = errors.Join(err, done()) }()
			d.otherName = rival.Name()
		}
	}
	for _, c := range d.chosen {
		if err := c.run(d, ctx); err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
	}
	return nil
}

// pairs measures the library.
func (d *duels) pairs(ctx context.Context) error {
	if err := d.runContests(ctx); err != nil {
		return err
	}
	return d.runFeatures(ctx)
}

// against lets lock_gulmd and the rival take turns, and adds the row.
func (d *duels) against(ctx context.Context, work, target string, sideOf func(JobService) side) error {
	sides := [...]side{sideOf(d.own), sideOf(d.other)}
	var times [len(sides)][]float64
	for range d.rounds {
		for i, measure := range sides {
			round, cancel := context.WithTimeout(ctx, roundLimit)
			ms, err := measure(round)
			cancel()
			if err != nil {
				return err
			}
			times[i] = append(times[i], ms)
		}
	}
	ours, theirs := times[0], times[1]
	row := Row{Work: work, Target: target, Measured: inUnits(median(ours)), Rival: "-", Ratio: compare(theirs, ours)}
	d.setRival(&row, d.otherName, inUnits(median(theirs)))
	d.add(row)
	return nil
}

// output runs a command and returns what it has printed. An error has the last line of its standard error.
func output(cmd *exec.Cmd) (string, error) {
	var out, errs strings.Builder
	cmd.Stdout, cmd.Stderr = &out, &errs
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

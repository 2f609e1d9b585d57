package runcmd

import (
	"cmp"
	"context"
	"fmt"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"lock_gulmd/cmd/internal/line"
	"lock_gulmd/cmd/internal/systemd"
	"lock_gulmd/proto/text"
	"lock_gulmd/proto/timing"
)

// With --unit this process is the job's command. The lock does not depend on it: after its exit the node daemon stops the unit too, and
// releases the lock only on systemd's word.

// runningPeriod and stoppingPeriod are the pauses between two questions to systemd.
const runningPeriod, stoppingPeriod = time.Second, 200 * time.Millisecond

// A unit has failed after maxCrashes crashes that were each less than settledTime apart. systemd's own limit misses those with a long
// RestartSec=, and the unit would keep its lock on a host where it cannot work.
const maxCrashes, settledTime = 3, time.Minute

// runUnit takes the lock, and runs the unit until that ends or this process is told to.
func (j *Job) runUnit(ctx context.Context, args []string) error {
	if len(args) > 0 {
		return line.Usage("--unit cannot be combined with a command")
	}
	if err := j.Check(); err != nil {
		return err
	}
	u := systemd.Service(j.Unit)
	if !j.Has("lock") {
		j.Set("lock", u.Short())
	}
	j.review(j.Options)
	// The daemon answers only after it has accepted the unit, so "systemctl start" of the template fails for one that it rejects.
	tell := func(status string) {
		j.say(status)
		_ = systemd.Notify("READY=1\nSTATUS=" + status) // else systemd starts this process again
	}
	g, err := j.daemon.Take(ctx, j.Options, func(why string) { tell("waiting: " + why) }, "--exec="+u.Short())
	if err != nil {
		return err
	}
	_ = g.Conn.Close() // the command has started
	if err := j.prepare(g, nil); err != nil {
		return err
	}
	wanted, stop := signal.NotifyContext(ctx, syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP)
	defer stop()
	tell(fmt.Sprintf("running %s with token %d", u, g.Token))
	err = j.supervise(wanted, u)

	// Before Linux 6.15 the daemon cannot learn the exit status, and on any kernel a stop on request is no success.
	const exitShift = 8
	status := 0
	if err != nil {
		status = ExitUnitFailed << exitShift
	} else if wanted.Err() != nil {
		status = int(syscall.SIGTERM)
	}
	_, _ = j.daemon.Ask(releasePatience, line.Await, g.ID, strconv.Itoa(status)) // else the result may be unknown
	return err
}

// supervise returns when the unit is down, with an error if it has failed.
func (j *Job) supervise(wanted context.Context, u systemd.Unit) error {
	failure, began := "", time.Now()
	crashes, lastCrash, crashedAt := 0, "", began
	if err := u.Start(wanted); err != nil && wanted.Err() == nil {
		failure = fmt.Sprintf("%s has not started: %v", u, err)
	}
	for isWarned := false; ; {
		state, err := u.Show(context.WithoutCancel(wanted))
		if err != nil && !isWarned {
			j.say(fmt.Sprintf("will retry: %v", err))
		}
		isWarned = err != nil
		if crash := state.Crash(); crash != "" && crash != lastCrash {
			if time.Since(crashedAt) > settledTime {
				crashes = 0
			}
			if crashes, lastCrash, crashedAt = crashes+1, crash, time.Now(); crashes >= maxCrashes {
				failure = fmt.Sprintf("%s keeps crashing", u)
			}
		}
		if state.IsDown() && wanted.Err() == nil && j.Has("announce") && time.Since(began) < settledTime { // as after a false Condition
			failure = cmp.Or(failure, fmt.Sprintf("%s has ended within a minute", u))
		}
		switch {
		case state.IsDown() && state.Failure() == "" && failure == "":
			return nil
		case state.IsDown():
			return &line.Failure{Status: ExitUnitFailed, Reason: cmp.Or(state.Failure(), failure), Advice: "journalctl -u " + text.ShellWord(string(u)) + " shows why"}
		case wanted.Err() != nil, failure != "": // Restart= would repeat a failed start on this host
			u.Stop()
			time.Sleep(stoppingPeriod)
		default:
			timing.Sleep(wanted, runningPeriod)
		}
	}
}

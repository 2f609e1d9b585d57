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
	failure := ""
	if err := u.Start(wanted); err != nil && wanted.Err() == nil {
		failure = fmt.Sprintf("%s has not started: %v", u, err)
	}
	for isWarned := false; ; {
		state, err := u.Show(context.WithoutCancel(wanted))
		if err != nil && !isWarned {
			j.say(fmt.Sprintf("will retry: %v", err))
		}
		isWarned = err != nil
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

package noded

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/noded/joblife"
	"lock_gulmd/cmd/internal/noded/programs"
	"lock_gulmd/cmd/internal/service"
	"lock_gulmd/cmd/internal/systemd"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
)

// unit is the name of the daemon's systemd unit.
const unit = "gulm_noded.service"

const (
	// stopPeriod is how often a daemon that is to stop looks for programs that keep it from that.
	stopPeriod = 50 * time.Millisecond
	// logoutTimeout bounds the logout of the node. Without it the servers expire the node.
	logoutTimeout = 10 * time.Second
	// askTimeout bounds a question to systemd, which is busy at a shutdown.
	askTimeout = 10 * time.Second
	// shutdownTimeout is how long programs may take to end when the machine shuts down. It is longer than
	// an orderly stop, by this daemon or by systemd.
	shutdownTimeout = timing.StopGrace + 10*time.Second
	// lastReportsTimeout is how long reports may delay the logout of the node.
	lastReportsTimeout = 2 * time.Second
	// watchdogPeriod is how often systemd learns that the daemon works, well below WatchdogSec of its unit.
	watchdogPeriod = 500 * time.Millisecond
	// stopWatchdog replaces WatchdogSec once the daemon is to stop: neither the questions to a busy systemd nor the logout
	// may end it, since a machine that is switched off without a logout is fenced.
	stopWatchdog = time.Minute
)

// notify sends a state such as READY=1 to systemd, if it runs the daemon. Without an answer there is
// nothing to do: systemd starts the daemon again.
func notify(state string) { _ = systemd.Notify(state) }

// stopKind says why the daemon is asked to end.
type stopKind int

const (
	// stopUnmanaged: nothing is known to take over, and no unit says whether the machine shuts down.
	stopUnmanaged stopKind = iota
	// stopForRestart: another process takes over at once.
	stopForRestart
	// stopForShutdown: the machine shuts down.
	stopForShutdown
	// stopByOperator: the unit is being stopped, and the machine goes on.
	stopByOperator
)

// askStopKind asks systemd.
func askStopKind() stopKind {
	if service.BridgeFor() != 0 {
		return stopForRestart
	}
	if os.Getenv(service.NotifyEnv) == "" {
		return stopUnmanaged
	}
	if shutsDown() {
		return stopForShutdown
	}
	stopping, err := askStopJobs()
	switch {
	case err != nil:
		return stopUnmanaged
	case slices.Contains(stopping, unit):
		return stopByOperator
	}
	return stopForRestart // for a signal that systemd has not sent, it starts the daemon again as well
}

// askStopJobs returns the units that systemd stops, or is about to.
func askStopJobs() (units []string, _ error) {
	jobs, err := service.Ask(askTimeout, "list-jobs", "--no-legend", "--plain")
	for line := range strings.Lines(jobs) {
		if f := strings.Fields(line); len(f) > 2 && f[2] == "stop" {
			units = append(units, f[1])
		}
	}
	return units, err
}

// askStoppingUnits implements kernel.stoppingUnits. Slices do not count, since they only wait for their units. Without an answer no
// unit does: a second SIGTERM does less harm than none.
func askStoppingUnits() func(pid int) bool {
	units, _ := askStopJobs()
	units = slices.DeleteFunc(units, func(name string) bool { return name == unit || strings.HasSuffix(name, ".slice") })
	return func(pid int) bool {
		cgroups, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid)) // it may have exited
		names := strings.FieldsFunc(string(cgroups), func(r rune) bool { return r == '/' || r == '\n' })
		return slices.ContainsFunc(names, func(name string) bool { return slices.Contains(units, name) })
	}
}

// wait returns when the daemon may end, with the error that ends it, if any. While programs need it, it
// goes on: their machine would be fenced. Without systemd a second signal ends it at once, and its
// sessions last until the node expires.
func (d *nodeDaemon) wait(signals <-chan os.Signal, failed <-chan error) error {
	alive := time.NewTicker(watchdogPeriod)
	defer alive.Stop()
	var stopping time.Time
	for {
		// While its locks are held and it is not stopping, the daemon has nothing to check.
		lost := d.forwarder.node.Lost()
		var check <-chan time.Time
		if !stopping.IsZero() || d.forwarder.node.Valid() != nil {
			lost, check = nil, time.After(stopPeriod)
		}
		select {
		case <-lost:
		case err := <-failed:
			return err
		case <-signals:
			if !stopping.IsZero() && d.stop == stopUnmanaged {
				d.log.Warn("node daemon exits while applications need it: start it again before the node expires", "dur", d.forwarder.node.Expiry())
				d.stop = stopForRestart
				return nil
			}
			stopping = time.Now()
			notify(fmt.Sprintf("WATCHDOG_USEC=%d", stopWatchdog.Microseconds()))
			if d.learnStop() {
				return nil
			}
			if needed := d.neededBy(); needed != "" {
				d.log.Warn("node daemon is still needed and exits after these applications", "reason", needed)
				notify("STATUS=still needed by " + needed)
				d.stopPrograms()
			}
		case <-alive.C:
			notify("WATCHDOG=1")
			// systemd has not answered, perhaps during a long eviction, and sends no second signal.
			if !stopping.IsZero() && d.stop == stopUnmanaged && os.Getenv(service.NotifyEnv) != "" && d.learnStop() {
				return nil
			}
			d.stopPrograms()
		case <-check:
			if err := d.forwarder.node.Err(); err != nil {
				notify(fmt.Sprintf("WATCHDOG_USEC=%d", stopWatchdog.Microseconds()))
				d.programs.KillAllJobs()
				d.forwarder.callDuring(func() { d.programs.FinishKills(programs.KillTimeout) })
				d.programs.StopUnits()
				return fmt.Errorf("session of the node is over: %w", err)
			}
			if stopping.IsZero() {
				continue
			}
			if d.neededBy() == "" {
				return nil
			}
			if d.stop == stopForShutdown && time.Since(stopping) > shutdownTimeout {
				return d.killPrograms()
			}
		}
	}
}

// stopPrograms begins the orderly stop of the programs that a shutdown has left running, such as the jobs of cron: systemd would wait for
// the daemon before it signals them. It leaves a unit that is being stopped to systemd, since a second SIGTERM can abort a cleanup.
func (d *nodeDaemon) stopPrograms() {
	if d.stop == stopForShutdown && len(d.programs.List()) > 0 {
		d.programs.EndForShutdown(joblife.Stopping, d.kernel.stoppingUnits())
	}
}

// learnStop asks why the daemon is to end, and reports whether it does so without waiting for programs.
func (d *nodeDaemon) learnStop() bool {
	d.stop = d.kernel.stopKind()
	return d.stop == stopForRestart || d.stop == stopByOperator
}

// refuseStop keeps the daemon running if an operator stops it while programs need it: a new start replaces
// the stop, which fails, and the next process takes over. The sockets are closed, so that no
// program can log in after this.
func (d *nodeDaemon) refuseStop() {
	needed := d.neededBy()
	if d.stop != stopByOperator || needed == "" {
		return
	}
	d.log.Error("stop refused, applications need the node daemon: without it this machine would be fenced", "reason", needed)
	d.replaceStop()
}

// replaceStop turns an operator's stop of the unit into a restart.
func (d *nodeDaemon) replaceStop() {
	if _, err := service.Ask(askTimeout, "start", "--no-block", unit); err != nil {
		d.log.Error("node daemon is not started again: start it before the node expires", "err", err)
	}
	d.stop = stopForRestart
}

// killPrograms ends the programs that have outlasted their stop. It returns an error if they do not end; then the node expires. Programs that leave their locks to the node
// are neither killed nor awaited any longer.
func (d *nodeDaemon) killPrograms() error {
	d.programs.EndForShutdown(joblife.Killed, func(int) bool { return false })
	neededBy := func() string { return d.neededWithout(func(*programs.Record) bool { return true }) }
	for began := time.Now(); time.Since(began) < programs.KillTimeout; time.Sleep(stopPeriod) {
		if neededBy() == "" {
			return nil
		}
	}
	return fmt.Errorf("applications do not exit: %s", neededBy())
}

// neededBy names the programs and kernel lockspaces that keep the daemon from logging out. At a shutdown, programs that leave their
// locks to the node do so only while they run: they may still unmount, leave a view or log out.
func (d *nodeDaemon) neededBy() string { return d.neededWithout((*programs.Record).HasEnded) }

// neededWithout is neededBy with a function that chooses among those programs the ones that a shutdown leaves behind.
func (d *nodeDaemon) neededWithout(isLeft func(*programs.Record) bool) string {
	var names []string
	for _, r := range d.programs.List() {
		if (d.stop != stopForShutdown || r.OnEnd == client.ReleaseLocks || !isLeft(r)) && !d.canRelease(r) {
			names = append(names, r.String())
		}
	}
	for _, name := range d.kernelLockspaces() {
		names = append(names, "kernel lockspace "+name)
	}
	return strings.Join(names, ", ")
}

// errStopRefused says that this process has to take its own session over, since nothing would start another.
var errStopRefused = errors.New("stop refused")

// end logs the node out, unless another process is to take over, and ends its goroutines.
func (d *nodeDaemon) end() error {
	node := d.forwarder.node
	defer node.Close()
	if d.stop == stopForRestart || node.Err() != nil || len(d.kernelLockspaces()) > 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), logoutTimeout)
	defer cancel()
	d.programs.EndDueSessions(ctx)
	err := node.Logout(ctx)
	if d.stop != stopForShutdown && errors.Is(err, gulmerr.ErrWatchdogPinned) {
		d.log.Error("stop refused: without the node daemon the watchdog would reset this machine", "err", err)
		if os.Getenv(service.NotifyEnv) == "" {
			return errStopRefused
		}
		d.replaceStop()
		return nil
	}
	if err != nil && !errors.Is(err, client.ErrNotConfirmed) { // that is logged, and no reason for a restart
		return err
	}
	d.loggedOut = true
	return nil
}

// canRelease reports whether only a hold keeps a session, and the daemon can end it before its own logout. Without a
// master it cannot, and a node that leaves with locks is fenced.
func (d *nodeDaemon) canRelease(r *programs.Record) bool {
	return r.IsOnlyHeld() && d.forwarder.node != nil && d.forwarder.node.Master() != ""
}

// sendLastKills comes before the logout of the node, since the run directory does not survive a shutdown.
func (d *nodeDaemon) sendLastKills() {
	if d.stop == stopForRestart {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), lastReportsTimeout)
	defer cancel()
	if err := d.programs.FlushKills(ctx, d.forwarder.sendKill); err != nil {
		d.log.Warn("killed jobs are not reported to the lock servers", "err", err)
	}
}

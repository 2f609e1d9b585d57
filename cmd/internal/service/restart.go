package service

import (
	"context"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"
)

// WatchFlag, followed by an invocation ID, must make a binary that calls ExpediteRestart call WatchRestart.
const WatchFlag = "--watch-restart"

const (
	watchPeriod = 50 * time.Millisecond
	// orderGrace is how long a blocked restart waits if going out of order could start another unit too early. Most services stop in less.
	orderGrace = 500 * time.Millisecond
)

// ExpediteRestart is for a command of ExecStopPost=. It keeps the unit's restart from waiting for other units: systemd runs it only
// after the stop jobs of all units that are ordered before or after this one, which can take longer than the expiry time. It does
// nothing while the machine shuts down.
func (m Manager) ExpediteRestart(unit string) error { return m.expedite(unit, startWatcher) }

func (m Manager) expedite(unit string, watch func(unit string) error) error {
	shown, err := m.show("InvocationID,ActiveEnterTimestampMonotonic,Restart,RestartPreventExitStatus,Job", unit)
	if err != nil || !isMissed(shown[unit]) {
		return err
	}
	var jobs map[string]job
	if shown[unit]["Job"] != "" {
		if jobs, err = m.jobs(); err != nil {
			return err
		}
	}
	if jobs[unit] == stopRunning || jobs["shutdown.target"] != "" {
		return nil
	}
	// A stop job that waits would prevent the restart, so a start cancels it: the daemon is needed until its turn has come.
	// Without a watcher, a lost start order is better than a fence.
	if jobs[unit] == stopWaiting || watch(unit) != nil {
		return m.outOfOrder(unit)
	}
	return nil
}

// startWatcher runs WatchRestart in a transient unit. The restart is queued only after ExecStopPost= has ended, and so may be the
// job that blocks it.
func startWatcher(unit string) error {
	binary, err := os.Executable()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), answerTimeout)
	defer cancel()
	ended := os.Getenv("INVOCATION_ID")
	return exec.CommandContext(ctx, "systemd-run", "--no-block", "--collect", "--unit=gulm-restart-"+ended,
		"--description=Watch the restart of "+unit, "--slice=-.slice", "--nice=-10", "--setenv=PATH="+os.Getenv("PATH"),
		"--property=DefaultDependencies=no", "--property=CPUWeight=1000", "--property=StandardOutput=null", "--property=Restart=on-failure",
		"--", binary, WatchFlag, ended).Run()
}

// WatchRestart takes the unit's next start out of order, but only if another job blocks it, since the units that are ordered after it
// then no longer wait for it either. ended is the ID of the last invocation. It returns once the unit starts or stays stopped.
func (m Manager) WatchRestart(unit, ended string) error {
	for began := time.Now(); ; time.Sleep(watchPeriod) {
		shown, err := m.show("InvocationID,ActiveState,Job,Before,After", unit)
		own := shown[unit]
		if err != nil || isSettled(own, ended) {
			return err
		}
		if own["Job"] == "" {
			continue
		}
		jobs, err := m.jobs()
		if err != nil || jobs["shutdown.target"] != "" {
			return err
		}
		blocked := strings.HasSuffix(string(jobs[unit]), "waiting") &&
			(hasJob(jobs, own["Before"], "stop", "restart") || hasJob(jobs, own["After"], "stop", "restart", "start", "reload", "verify-active"))
		if blocked && (time.Since(began) >= orderGrace || !hasJob(jobs, own["Before"], "start", "restart")) {
			return m.outOfOrder(unit) // it merges with a restart
		}
	}
}

// isSettled reports whether the unit with these properties has been started since an invocation, or will not be.
func isSettled(unit map[string]string, ended string) bool {
	if id := unit["InvocationID"]; id != "" && id != ended {
		return true
	}
	return unit["Job"] == "" && unit["ActiveState"] != "activating" && unit["ActiveState"] != "deactivating"
}

// hasJob reports whether a unit that a property lists has a job of one of these types.
func hasJob(jobs map[string]job, property string, types ...string) bool {
	return slices.ContainsFunc(unitsOf(property), func(unit string) bool {
		kind, _, _ := strings.Cut(string(jobs[unit]), " ")
		return slices.Contains(types, kind)
	})
}

// isMissed reports whether these are the properties of the caller's unit, and that is to run again. A daemon that has not been ready
// since the boot is not missed, and the units that are ordered after it must keep waiting.
func isMissed(unit map[string]string) bool {
	return unit["InvocationID"] == os.Getenv("INVOCATION_ID") && unit["ActiveEnterTimestampMonotonic"] != "0" && unit["Restart"] == "always" &&
		!slices.Contains(strings.Fields(unit["RestartPreventExitStatus"]), os.Getenv("EXIT_STATUS"))
}

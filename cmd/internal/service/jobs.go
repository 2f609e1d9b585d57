package service

import (
	"context"
	"fmt"
	"strings"
	"time"
)

// answerTimeout bounds one call of systemctl. It is long, because a busy machine that never answers in time would permit no
// logins, and a systemd that does not answer starts no unit either.
const answerTimeout = time.Minute

// Manager runs systemctl with these arguments, and returns its output.
type Manager func(args ...string) (string, error)

// SystemManager returns the Manager of this machine.
func SystemManager() Manager { return SystemManagerUntil(context.Background()) }

// SystemManagerUntil is System with calls that fail as soon as ctx ends.
func SystemManagerUntil(ctx context.Context) Manager {
	return func(args ...string) (string, error) {
		out, err := ask(ctx, answerTimeout, args...)
		if err != nil {
			return "", fmt.Errorf("systemctl %s: %w", strings.Join(args, " "), err)
		}
		return out, nil
	}
}

// job is the type and the state of a unit's job, as list-jobs prints them; "" for none.
type job string

const (
	startWaiting job = "start waiting"
	stopWaiting  job = "stop waiting"
	stopRunning  job = "stop running"
)

// jobs returns the queued jobs by unit.
func (m Manager) jobs() (map[string]job, error) {
	out, err := m("list-jobs", "--no-legend", "--plain", "--full")
	jobs := map[string]job{}
	for line := range strings.Lines(out) {
		var id, unit, kind, state string
		if _, err := fmt.Sscan(line, &id, &unit, &kind, &state); err == nil {
			jobs[unit] = job(kind + " " + state)
		}
	}
	return jobs, err
}

// StopWaits reports whether the unit's stop job still waits for other units to stop.
func (m Manager) StopWaits(unit string) (bool, error) {
	jobs, err := m.jobs()
	return jobs[unit] == stopWaiting, err
}

// Restarts reports whether the unit has a restart job.
func (m Manager) Restarts(unit string) (bool, error) {
	jobs, err := m.jobs()
	return strings.HasPrefix(string(jobs[unit]), "restart "), err
}

// StaysStopped reports whether systemd answers that the unit neither runs nor is about to.
func (m Manager) StaysStopped(unit string) bool {
	shown, _ := m.show("ActiveState,Job", unit)
	state := shown[unit]["ActiveState"]
	return shown[unit]["Job"] == "" && (state == "inactive" || state == "failed")
}

// show returns properties by unit and name. names is a list with commas.
func (m Manager) show(names string, units ...string) (map[string]map[string]string, error) {
	out, err := m(append([]string{"show", "--property=Id," + names, "--"}, units...)...)
	byUnit := map[string]map[string]string{}
	for block := range strings.SplitSeq(out, "\n\n") {
		properties := map[string]string{}
		for line := range strings.Lines(block) {
			name, value, _ := strings.Cut(strings.TrimSpace(line), "=")
			properties[name] = value
		}
		byUnit[properties["Id"]] = properties
	}
	return byUnit, err
}

// unitsOf splits a property such as After. systemctl quotes names that have an escape sequence, such as that of a mount point with a dash.
func unitsOf(property string) []string {
	return strings.Fields(strings.NewReplacer(`"`, "", `\\`, `\`).Replace(property))
}

// outOfOrder queues a start that waits for no other job, and for which no other job waits. systemd keeps that property when it merges the
// job with an earlier or later one of the unit. The unit's dependencies stay as they are, and so does the order of a shutdown.
func (m Manager) outOfOrder(unit string) error {
	_, err := m("start", "--no-block", "--job-mode=ignore-dependencies", "--", unit)
	return err
}

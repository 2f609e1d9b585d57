package systemd

import (
	"os"
	"slices"
	"strings"
)

// ExpediteRestart is for a command of ExecStopPost=. It keeps the unit's restart from waiting for other units: systemd runs it only
// after the stop jobs of all units that are ordered before or after this one, which can take longer than the expiry time.
//
// It reports whether the restart is queued. It queues none while the machine shuts down.
func (m Manager) ExpediteRestart(unit string) (bool, error) {
	shown, err := m.show("InvocationID,ActiveEnterTimestampMonotonic,Restart,RestartPreventExitStatus,Job", unit)
	if err != nil || !isMissed(shown[unit]) {
		return false, err
	}
	var jobs map[string]job
	if shown[unit]["Job"] != "" {
		if jobs, err = m.jobs(); err != nil {
			return false, err
		}
	}
	// A start merges with the automatic restart. It cancels a stop job that waits: the daemon is needed until its turn has come.
	verb := "start"
	switch {
	case jobs[unit] == stopRunning || jobs["shutdown.target"] != "":
		return false, nil
	case jobs[unit] == startRunning && os.Getenv("EXIT_CODE") == "exited":
		return false, nil // "systemctl start" has to report the failure
	case jobs[unit] == startRunning:
		verb = "restart" // a start would merge with the job that is about to fail
	}
	err = m.outOfOrder(verb, unit)
	return err == nil, err
}

// isMissed reports whether these are the properties of the caller's unit, and that is to run again. A daemon that has not been ready
// since the boot is not missed, and the units that are ordered after it must keep waiting.
func isMissed(unit map[string]string) bool {
	return unit["InvocationID"] == os.Getenv("INVOCATION_ID") && unit["ActiveEnterTimestampMonotonic"] != "0" && unit["Restart"] == "always" &&
		!slices.Contains(strings.Fields(unit["RestartPreventExitStatus"]), os.Getenv("EXIT_STATUS"))
}

package noded

import (
	"slices"
	"time"

	nodelogin "lock_gulmd/client/machine"
	"lock_gulmd/cmd/internal/line"
)

const (
	// waitUnit: a unit of "gulm_tool run --unit" runs without its lock, or could.
	waitUnit = "node_unit"
	// unitsPeriod is how often that is checked.
	unitsPeriod = 5 * time.Second
)

// watchUnits reports such units until the daemon ends. It stops none, since an operator may have started it on purpose.
func (d *nodeDaemon) watchUnits() {
	var shown []nodelogin.NodeWait
	for d.programs.Pause(unitsPeriod) {
		var waits []nodelogin.NodeWait
		for _, fault := range d.programs.UnitFaults() {
			wait := nodelogin.NodeWait{Kind: waitUnit, Text: line.AsFailure(fault).WithAdvice()}
			if waits = append(waits, wait); !slices.Contains(shown, wait) {
				d.log.Error("unit under a lock needs an operator", "err", wait.Text)
			}
		}
		if !slices.Equal(waits, shown) {
			shown = waits
			d.replace(&d.faults.units, waits)
		}
	}
}

package ccs

import (
	"fmt"
	"slices"

	"lock_gulmd/proto/timing"
)

// checkWatchdogs warns that stopping the only lock server resets the nodes that feed a watchdog.
func (l *loader) checkWatchdogs() {
	guarded := func(n Node) bool { return slices.ContainsFunc(n.Methods, l.usesWatchdog) }
	if len(l.cfg.Lock.Servers) != 1 || !slices.ContainsFunc(l.cfg.Nodes, guarded) {
		return
	}
	l.warn(ClusterFile, l.serverLines[0],
		fmt.Sprintf("when the only lock server stops, their watchdogs reset the nodes that hold locks, after at most %v plus twice watchdog_timeout (10s by default)",
			timing.LostSilence(l.cfg.Expiry())),
		"use three lock servers")
}

package rpc

import (
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/internal/master"
)

// Limits of what is shown of the processes that keep the locks of one program.
const (
	maxKeepers    = 8
	maxKeeperName = 64
)

// keepersFromWire returns the processes that keep the locks of a node daemon's programs, nil for none.
func keepersFromWire(in []*gulmv1.Keepers) map[uint64]master.Keepers {
	if len(in) == 0 {
		return nil
	}
	out := map[uint64]master.Keepers{}
	for _, k := range in[:min(len(in), maxStopped)] {
		keepers := master.Keepers{Count: k.GetCount(), HoldUntilMs: k.GetHoldUntilMs()}
		for _, p := range k.GetProcesses()[:min(len(k.GetProcesses()), maxKeepers)] {
			name := p.GetName()
			keepers.Processes = append(keepers.Processes, master.Keeper{PID: p.GetPid(), Name: string(name[:min(len(name), maxKeeperName)])})
		}
		out[k.GetSession()] = keepers
	}
	return out
}

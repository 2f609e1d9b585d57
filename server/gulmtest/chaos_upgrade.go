package gulmtest

import "lock_gulmd/server/internal/codec"

// upgradeFaults are what an operator does to the programs of lock servers during a rolling upgrade,
// in any order.
var upgradeFaults = []fault{{8, "program replaced", (*Chaos).replaceProgram}}

// levels that the programs of servers have during an upgrade.
const oldLevel, newLevel = codec.Oldest, codec.Newest

// replaceProgram kills or stops a server, and starts it with the older or the newer program.
func (x *Chaos) replaceProgram() bool {
	name := x.anyServer()
	if x.down(name) || !x.mayKill() {
		return false
	}
	if x.roll("killed", 2) == 0 {
		x.kill(name)
	} else if !x.shutdown(name) {
		return false
	}
	x.Cluster.InstallLevel(name, []uint32{oldLevel, newLevel}[x.roll("level", 2)])
	return x.start(name)
}

package master

import (
	"sync"

	"lock_gulmd/fence"
	"lock_gulmd/server/master/internal/tenure"
	"lock_gulmd/server/member"
	"lock_gulmd/server/state"
)

// returning says which machines are on their way back, and must not be fenced.
type returning interface {
	// Awaited returns the nodes that have time to come back after a start of the whole cluster.
	Awaited(*state.State) map[string]bool
	// HasRebooted reports whether the machine of an incarnation has booted since.
	HasRebooted(member.NodeID) bool
}

// fencing does all that a term does with fence devices: fences, power-ons, rehearsals, and the wait for late agents.
// It learns of expired nodes only from the state.
type fencing struct {
	*tenure.Tenure
	arrivals returning
	// isIncomplete reports whether this is a recovered cluster that must not touch any machine yet.
	isIncomplete func(*state.State) bool
	// devices and reports outlive the term.
	devices *devices
	reports *reports

	returns returns
	// pinged has the time of the newest permit for a ping of sbd, by node.
	pinged sync.Map
}

// devices are the fence devices as one server knows them.
type devices struct {
	tenure.Reader
	fencer fence.Fencer
	// rehearser is nil if the devices cannot be asked.
	rehearser fence.Rehearser
}

// incomplete is isIncomplete outside of a view.
func (f *fencing) incomplete() (is bool) {
	f.View(func(s *state.State) { is = f.isIncomplete(s) })
	return is
}

package fencing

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

// Fencing runs the fence devices during one term.
type Fencing struct {
	*tenure.Tenure
	arrivals returning
	// isIncomplete reports whether this is a recovered cluster that must not touch any machine yet.
	isIncomplete func(*state.State) bool
	// devices and reports outlive the term.
	devices *Devices
	reports *Reports

	returns returns
	// pinged has the time of the newest permit for a ping of sbd, by node.
	pinged sync.Map
}

// New returns the Fencing of a term. isIncomplete reports whether this is a recovered cluster that must not touch any
// machine yet.
func New(t *tenure.Tenure, arrivals returning, isIncomplete func(*state.State) bool, d *Devices, r *Reports) *Fencing {
	return &Fencing{Tenure: t, arrivals: arrivals, isIncomplete: isIncomplete, devices: d, reports: r, returns: newReturns()}
}

// Devices are the fence devices as one server knows them.
type Devices struct {
	tenure.Reader
	fencer fence.Fencer
	// rehearser is nil if the devices cannot be asked.
	rehearser fence.Rehearser
}

// NewDevices returns the devices of a server. rehearser may be nil.
func NewDevices(r tenure.Reader, fencer fence.Fencer, rehearser fence.Rehearser) *Devices {
	return &Devices{Reader: r, fencer: fencer, rehearser: rehearser}
}

// incomplete is isIncomplete outside of a view.
func (f *Fencing) incomplete() (is bool) {
	f.View(func(s *state.State) { is = f.isIncomplete(s) })
	return is
}

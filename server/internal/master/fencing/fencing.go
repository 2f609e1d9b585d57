package fencing

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"lock_gulmd/fence"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// returning says which machines are on their way back, and must not be fenced.
type returning interface {
	// Awaited returns the nodes that have time to come back after a start of the whole cluster.
	Awaited(*state.State) map[string]bool
	// HasRebooted reports whether the machine of an incarnation has booted since.
	HasRebooted(member.NodeID) bool
	// WhyNoProof returns "" if a reboot of the described machine proves that its earlier boot has ended.
	WhyNoProof(hardware string) string
	// LastSign returns when a boot of a node was last heard.
	LastSign(node, bootID string) time.Time
}

// losses says what is known after a possible loss of log entries.
type losses interface {
	// IsIncomplete reports whether this is a recovered cluster that must not touch any machine yet.
	IsIncomplete(*state.State) bool
	// IsAhead reports whether the machine of a node has seen lost entries.
	IsAhead(s *state.State, node string) bool
}

// Fencing runs the fence devices during one term.
type Fencing struct {
	*tenure.Tenure
	arrivals returning
	losses   losses
	// devices and reports outlive the term.
	devices *Devices
	reports *Reports

	returns returns
	// handoverFailed: this server's machine is to be fenced, and its last attempt to hand over to a successor has failed.
	handoverFailed atomic.Bool
	// switching counts the fences whose newest agent acts on a device. One that only waits, for time or for an operator, is not counted.
	switching atomic.Int32
	// pinged has the time of the newest permit for a ping of sbd, by node.
	pinged sync.Map
	access accessTable
	// rehearsing has one element for each node that this server rehearses, and asking one for each outlet that another does.
	rehearsing, asking chan struct{}
}

// New returns the Fencing of a term.
func New(t *tenure.Tenure, arrivals returning, l losses, d *Devices, r *Reports) *Fencing {
	return &Fencing{
		Tenure: t, arrivals: arrivals, losses: l, devices: d, reports: r, returns: newReturns(),
		rehearsing: make(chan struct{}, maxRehearsals), asking: make(chan struct{}, maxRehearsals),
	}
}

// Devices are the fence devices as one server knows them.
type Devices struct {
	tenure.Reader
	fencer fence.Fencer
	// rehearser is nil if the devices cannot be asked.
	rehearser fence.Rehearser
	// AskStandby calls RehearseFor on another server; may be nil. It is set before the first term.
	AskStandby func(ctx context.Context, server string, l member.NodeID, o fence.Outlet) (Answer, error)
	// failed has the newest incarnation of each node whose fence has failed on this server.
	failed sync.Map
}

// NewDevices returns the devices of a server. rehearser may be nil.
func NewDevices(r tenure.Reader, fencer fence.Fencer, rehearser fence.Rehearser) *Devices {
	return &Devices{Reader: r, fencer: fencer, rehearser: rehearser}
}

// incomplete is IsIncomplete outside of a view.
func (f *Fencing) incomplete() (is bool) {
	f.View(func(s *state.State) { is = f.losses.IsIncomplete(s) })
	return is
}

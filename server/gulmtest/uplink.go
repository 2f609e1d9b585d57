package gulmtest

import (
	"slices"
	"strings"
	"time"
)

// largestPacket is the largest write that passes an MTU black hole.
const largestPacket = 1400

// uplink connects one machine to all others. The zero value is a healthy one.
type uplink struct {
	roundTrip  time.Duration
	dropsNew   bool // attempts to connect hang
	refusesNew bool // attempts to connect fail at once
	dropsLarge bool
	// stall is the longest time for which a lost packet holds up a connection to another machine, and localStall the same within
	// the machine. They are 0 if none is lost.
	stall, localStall time.Duration
}

// SetRoundTrip adds a round-trip time between each of the machines and all others, or between any two if none is named.
// Connecting takes two round trips, for TCP and TLS. Zero removes the delay.
//
// A machine consists of the host of that name and those whose names continue with a hyphen, such as lk1 and lk1-noded.
// Traffic within a machine is not affected.
func (n *Network) SetRoundTrip(roundTrip time.Duration, machines ...string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, name := range machines {
		n.uplink(name).roundTrip = roundTrip
	}
	if len(machines) == 0 {
		for name := range n.hosts {
			n.uplink(name).roundTrip = roundTrip
		}
	}
}

// BlockNewConnections makes new connections from and to a machine hang, as a full connection tracking table does. With Reset
// they are refused. Established connections continue to work.
func (n *Network) BlockNewConnections(machine string, opts ...CutOption) {
	n.mu.Lock()
	defer n.mu.Unlock()
	u := n.uplink(machine)
	u.refusesNew = slices.Contains(opts, Reset)
	u.dropsNew = !u.refusesNew
	n.wakeAll()
}

// DropLargePackets puts an MTU black hole between a machine and all others. A direction of an established connection stalls
// at its first write of more than 1,400 bytes. New connections open but carry nothing, since a TLS handshake would not fit.
func (n *Network) DropLargePackets(machine string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.uplink(machine).dropsLarge = true
}

// StallConnections delays one in eight writes from and to a machine, as the repetition of a lost packet does. Later bytes of that
// connection wait, so other connections overtake it. remote and local are the longest delays between machines and within this one.
func (n *Network) StallConnections(machine string, remote, local time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	u := n.uplink(machine)
	u.stall, u.localStall = remote, local
}

// RepairUplinks undoes SetRoundTrip, BlockNewConnections, DropLargePackets and StallConnections. Stalled connections continue.
func (n *Network) RepairUplinks() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, u := range n.uplinks {
		*u = uplink{}
	}
	for _, p := range n.pipes {
		p.stalled = false
		if !p.fwd.cut {
			p.release(time.Now())
		}
	}
	n.wakeAll()
}

// uplink returns that of a host's machine. The caller holds mu.
func (n *Network) uplink(host string) *uplink {
	machine, _, _ := strings.Cut(host, "-")
	if n.uplinks[machine] == nil {
		n.uplinks[machine] = &uplink{}
	}
	return n.uplinks[machine]
}

// faults returns the combined faults of the uplinks that a link passes.
func (l *link) faults() uplink {
	a, b := l.ends[0], l.ends[1]
	if a == b {
		return uplink{stall: a.localStall}
	}
	return uplink{
		roundTrip:  max(a.roundTrip, b.roundTrip),
		dropsNew:   a.dropsNew || b.dropsNew,
		refusesNew: a.refusesNew || b.refusesNew,
		dropsLarge: a.dropsLarge || b.dropsLarge,
		stall:      max(a.stall, b.stall),
	}
}

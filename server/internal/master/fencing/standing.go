package fencing

import (
	"context"
	"time"

	"lock_gulmd/fence"
	"lock_gulmd/server/internal/state/member"
)

// reach says whether a server reaches all devices of a method. The values are ordered from worst to best.
type reach int

const (
	reachNo reach = iota - 1
	reachUnknown
	reachYes
)

// standing is how fit a server is to fence an incarnation.
type standing struct {
	// reach is that of the best method. One that waits for an operator, a crash dump or a void watchdog fails
	// on all servers alike, and counts as reachNo.
	reach reach
	// tried: a round of this fence has failed on that server since it started.
	tried bool
}

// noteFailed remembers that a round of an incarnation's fence has failed on this server.
func (d *Devices) noteFailed(l member.NodeID) { d.failed.Store(l.Node, l.Incarnation) }

// HasFailed reports whether a round of an incarnation's fence has failed on this server.
func (d *Devices) HasFailed(l member.NodeID) bool {
	incarnation, ok := d.failed.Load(l.Node)
	return ok && incarnation == l.Incarnation
}

// askServer has a server, which may be this one, test the methods of a node now, with read-only actions. An
// outlet that does not answer within limit counts as unreachable.
func (f *Fencing) askServer(ctx context.Context, server string, l member.NodeID, limit time.Duration) standing {
	s := standing{reach: reachNo}
	plan, _ := f.Cluster().FencePlan(l.Node)
	n, _ := f.Node(l.Node)
	for _, m := range f.devices.Assess(plan, &n).Methods {
		if m.IsVoid() || m.UsesWatchdog() && !f.watchdogStillProves(l) {
			continue
		}
		method := reachYes
		for _, step := range rehearsedBy(m) {
			a, err := f.askOutletWithin(ctx, server, l, step, limit)
			s.tried = s.tried || a.Tried
			if method = min(method, reachOf(step, a.Power, err)); method == reachNo {
				break
			}
		}
		if s.reach = max(s.reach, method); s.reach == reachYes {
			break
		}
	}
	return s
}

func (f *Fencing) askOutletWithin(ctx context.Context, server string, l member.NodeID, step fence.Step, limit time.Duration) (Answer, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	timeout := time.AfterFunc(limit, cancel)
	a, err := f.askOutlet(ctx, server, l, step, true)
	if inTime := timeout.Stop(); !inTime {
		return Answer{Sighting: fence.Sighting{Power: fence.PowerNone}}, nil
	}
	return a, err
}

func reachOf(step fence.Step, power fence.Power, err error) reach {
	switch {
	case onlyWaits(step):
		return reachNo
	case err != nil:
		return reachUnknown
	case power == fence.PowerNone:
		return reachNo
	case power == fence.PowerUntested && step.Kind() != fence.KindAsk: // a check is never tested, and has no device
		return reachUnknown
	}
	return reachYes
}

// onlyWaits reports whether a step waits for an operator or a crash dump, and so is no substitute for a device.
func onlyWaits(s fence.Step) bool {
	return s.Kind() == fence.KindOperator || s.Kind() == fence.KindWait
}

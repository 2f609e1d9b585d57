package fencing

import (
	"context"
	"errors"
	"slices"
	"time"

	"lock_gulmd/fence"
	"lock_gulmd/server/internal/state/member"
)

// Any server may have to fence, so all of them rehearse. The master asks each in turn while it holds the device, which keeps
// the whole cluster to one session for each device, and lets a fence cancel a standby's agent like one of its own.

// contactCheck is how often master and standby check during a rehearsal that they are still in contact.
const contactCheck = 100 * time.Millisecond

var errNoContact = errors.New("it is not in contact with the master")

// reserver is a rehearser that limits the sessions of its devices; see fence.Runner.Reserve.
type reserver interface {
	Reserve(ctx context.Context, plan fence.Plan, s fence.Step, use func(context.Context)) error
}

// askServers has the outlets of a node tested by the servers that could have to fence it, as far as they are wanted.
func (f *Fencing) askServers(ctx context.Context, l member.NodeID, plan fence.Plan, wanted func(server string, o fence.Outlet) bool) (sawOff bool) {
	for _, step := range plan.Rehearsed() {
		o := step.Outlet()
		for _, server := range f.fencersOf(l.Node) {
			if !wanted(server, o) {
				continue
			}
			select {
			case f.asking <- struct{}{}:
			case <-ctx.Done():
				return false
			}
			answer, err := f.askOutlet(ctx, server, l, step, false)
			<-f.asking
			if ctx.Err() != nil {
				return false
			}
			x := answer.Sighting
			if err != nil {
				x = fence.Sighting{Power: powerUnknown, Reason: err.Error()}
			}
			sawOff = sawOff || x.Power == fence.PowerOff
			if x.Power == fence.PowerNone {
				f.Log.Warn("lock server cannot use a fence device", "peer", server, "node", l.Node, "device", o.Device, "err", x.Reason)
			}
			f.access.note(l.Node, o, server, x)
		}
	}
	return sawOff
}

// fillGaps asks the servers that have no answer for an outlet of a node: they were down, or have been upgraded or added.
func (f *Fencing) fillGaps(ctx context.Context, l member.NodeID) (sawOff bool) {
	if !f.access.has(l.Node) {
		return false // its first rehearsal is still to come
	}
	plan, _ := f.Cluster().RehearsalPlan(l.Node)
	return f.askServers(ctx, l, plan, func(server string, o fence.Outlet) bool { return !isKnown(f.access.answer(l.Node, o, server)) })
}

// Answer is what a server reports about an outlet.
type Answer struct {
	fence.Sighting
	// Tried: the fence of the incarnation has failed on that server; see Devices.HasFailed.
	Tried bool
}

// askOutlet returns what an outlet answers to a server. After an error that is unknown. With urgent a standby goes before
// other rehearsals. Any fence goes first.
func (f *Fencing) askOutlet(ctx context.Context, server string, l member.NodeID, step fence.Step, urgent bool) (x Answer, err error) {
	if server == f.Server {
		return f.devices.readOutlet(ctx, l, step.Outlet())
	}
	if f.devices.AskStandby == nil {
		return x, errNoContact
	}

	ask := func(ctx context.Context) {
		ctx, stop := whileInContact(ctx, func() bool { return f.Follows(server) })
		defer stop()
		if err = context.Cause(ctx); err == nil {
			x, err = f.devices.AskStandby(ctx, server, l, step.Outlet())
		}
	}
	r, limited := f.devices.rehearser.(reserver)
	if !limited {
		ask(ctx)
		return x, err
	}
	if ended := r.Reserve(ctx, fence.Plan{Node: l.Node, Urgent: urgent}, step, ask); ended != nil {
		return x, ended
	}
	return x, err
}

// RehearseFor tests one outlet at the request of the master. It stops when this server no longer follows that master,
// which then cannot cancel it for a fence.
func (d *Devices) RehearseFor(ctx context.Context, master string, l member.NodeID, o fence.Outlet) (Answer, error) {
	ctx, stop := whileInContact(ctx, func() bool {
		s := d.Servers()
		return s.Quorate && s.Leader == master
	})
	defer stop()
	if ctx.Err() != nil {
		return Answer{}, context.Cause(ctx)
	}
	return d.readOutlet(ctx, l, o)
}

// readOutlet tests one outlet of this server's configuration with read-only actions: without Plan.LoggedIn, sbd is not pinged.
func (d *Devices) readOutlet(ctx context.Context, l member.NodeID, o fence.Outlet) (x Answer, err error) {
	x.Tried = d.HasFailed(l)
	if d.rehearser == nil {
		x.Power, x.Reason = fence.PowerUntested, "this server cannot test fence devices"
		return x, nil
	}
	plan, _ := d.Cluster().RehearsalPlan(l.Node)
	for _, m := range plan.Methods {
		m.Steps = slices.DeleteFunc(rehearsedBy(m), func(s fence.Step) bool { return s.Outlet() != o })
		if len(m.Steps) == 0 {
			continue
		}
		one := fence.Plan{Node: l.Node, Methods: []fence.Method{m}}
		err = d.rehearser.Rehearse(ctx, one, func(seen fence.Sighting) { x.Sighting = seen })
		if x.Power == fence.PowerUntested && plan.NeedsAnswer(o) {
			x.Power, x.Reason = fence.PowerAnswers, "" // the disks are all of SBD that depends on the server
		}
		return x, err
	}
	return x, errors.New("its configuration does not have this outlet yet")
}

func rehearsedBy(m fence.Method) []fence.Step {
	return fence.Plan{Methods: []fence.Method{m}}.Rehearsed()
}

// whileInContact returns a context that ends when inContact is false, and the function that releases it.
func whileInContact(ctx context.Context, inContact func() bool) (_ context.Context, stop func()) {
	return whileTrue(ctx, contactCheck, errNoContact, inContact)
}

package fencing

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"lock_gulmd/fence"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// A method that claims to have stopped a machine has failed if that boot is heard afterwards. A machine that had fallen silent
// before costs no time.

const (
	// drain is how long after the off a message may still have been on its way, or the machine on its last charge.
	drain = 500 * time.Millisecond
	// longestLoginPause is that of a process which knows no expiry time, with room for its call.
	longestLoginPause = 1250 * time.Millisecond
	// silencePoll is how often the master looks for signs of a machine that should be off.
	silencePoll = 50 * time.Millisecond
)

// Assess returns the plan of a node as this server would run it now: no method that IsVoid is run. It looks at the agents' files,
// so it must not be called in a View.
func (d *Devices) Assess(plan fence.Plan, n *member.Node) fence.Plan {
	return d.Judge(d.Refine(plan), n)
}

// Judge returns the plan of a node with what the servers know about its machine: whether it may be paused, and which methods
// have left this incarnation running.
// It reads no file, so it may be called in a View.
func (d *Devices) Judge(plan fence.Plan, n *member.Node) fence.Plan {
	pinnedPhysical := n.Hardware == "" && n.Pin.Counts && n.Pin.Physical // a presumed login has no hardware
	if !n.IsPhysical() && !pinnedPhysical {
		plan = plan.OnGuest()
	}
	plan.Methods = slices.Clone(plan.Methods)
	for i := range plan.Methods {
		m := &plan.Methods[i]
		m.Refuted = n.Ledger.IsRefuted(d.printOf(n.Name, *m), n.Incarnation)
	}
	return plan
}

// MethodsStop reports whether each method that nodes.ccs has for a node stops its machine, also under fence_command.
func (d *Devices) MethodsStop(node string) bool {
	return d.Refine(d.Cluster().MethodsPlan(node)).Stops()
}

// printOf returns the fingerprint of a method. That of fence_command also has the methods of nodes.ccs, which it may run.
func (d *Devices) printOf(node string, m fence.Method) string {
	if isCommand(m) {
		for _, other := range d.Cluster().MethodsPlan(node).Methods {
			m.Steps = slices.Concat(m.Steps, other.Steps)
		}
	}
	return m.Print()
}

func isCommand(m fence.Method) bool {
	return slices.ContainsFunc(m.Steps, func(s fence.Step) bool { return s.Command })
}

// claimsStop reports whether the success of a method means that the boot of an incarnation has ended.
func (f *Fencing) claimsStop(l member.NodeID, m fence.Method) bool {
	isContainer, isArmed := false, false
	f.View(func(s *state.State) {
		g := s.Guard(l)
		isArmed = g.Timeout > 0 && !g.FeedsIdle && !g.AsksIdle
		isContainer = s.Members().FirstSession(l.Node, func(x *member.Session) bool { return x.Flags.Has(member.Container) }) != nil
	})
	has := func(which func(fence.Step) bool) bool { return slices.ContainsFunc(m.Steps, which) }
	switch {
	case isContainer && !m.UsesWatchdog() && !has(fence.Step.ResetOnly): // it comes back with the same boot ID, unless it has to wait for the power-on
		return m.Power && has(fence.Step.MayPowerOn)
	case isCommand(m):
		return f.devices.MethodsStop(l.Node)
	case m.UsesWatchdog() && isArmed: // in a doubt it claims no loss of power
		return true
	}
	return m.Power || has(func(s fence.Step) bool { return s.Kind() == fence.KindWait })
}

// confirmSilence implements fence.Hooks.Confirm. It listens until the machine has been silent for as long as a running one would
// not be, and at most for half an expiry time more. A machine that is heard for so long is running, and the method is not used
// for it again: otherwise the next round would succeed as soon as the machine is cut off.
func (f *Fencing) confirmSilence(ctx context.Context, l member.NodeID, m fence.Method) error {
	n, _ := f.Node(l.Node)
	// A rejected login is repeated within this time.
	quiet := drain + max(2*timing.ForRetry(f.Settings.Expiry).PauseMax, longestLoginPause)
	off, recent := time.Now(), timing.MissingSilence(f.Settings.Expiry)
	lastSign := func() time.Time { return f.arrivals.LastSign(l.Node, n.BootID) }
	wasSilent := time.Duration(f.Clock()-n.Fence.Heard)*time.Millisecond > recent && time.Since(lastSign()) > max(recent, quiet)
	hasListened := f.Beats.SteadyFor() > recent
	if !f.claimsStop(l, m) || wasSilent && hasListened {
		return nil
	}

	for {
		if !timing.Sleep(ctx, silencePoll) {
			return context.Cause(ctx)
		}
		heardFor := max(lastSign().Sub(off), 0)
		isSilent := min(time.Since(off)-heardFor, f.Beats.SteadyFor()) >= quiet
		switch {
		case heardFor > max(recent, quiet):
			record := member.RefutedOutlet(f.devices.printOf(l.Node, m), l.Incarnation, time.Now().UnixMilli())
			err := f.doOrRefuse(ctx, state.FenceSeen{Term: f.Number, Node: l.Node, Outlets: []member.Outlet{record}}, l)
			return errors.Join(errors.New(fence.RefutedText(l.Node)), err)
		case isSilent && heardFor > drain:
			return fmt.Errorf("node %s was still heard %v after the method had succeeded", l.Node, heardFor.Round(silencePoll))
		case isSilent:
			return nil
		}
	}
}

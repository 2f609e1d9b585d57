package state

import (
	"slices"
	"strings"

	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/record"
)

// aheadLevel is the level from which the state has Doubt.Ahead.
const aheadLevel = 4

// FoundAhead says that a machine has seen entries which this log lacks. Nothing is granted until its node is fenced or
// acknowledged, or the machine has rebooted. The node need not be known. Without a boot ID and hardware no reboot counts.
type FoundAhead struct {
	Term uint64
	Machine
}

// Fields lists the command.
func (f *FoundAhead) Fields(c *record.Coder) {
	record.Uint(c, 1, &f.Term)
	record.Nested(c, 2, &f.Machine)
}

// AheadRebooted says that a machine of Doubt.Ahead has come back with this boot.
type AheadRebooted struct {
	Term uint64
	Machine
}

// Fields lists the command.
func (r *AheadRebooted) Fields(c *record.Coder) {
	record.Uint(c, 1, &r.Term)
	record.Nested(c, 2, &r.Machine)
}

func (FoundAhead) command()    {}
func (AheadRebooted) command() {}

// IsOtherBoot reports whether both are known to be different boots of the same hardware.
func (m *Machine) IsOtherBoot(other Machine) bool {
	return m.BootID != "" && other.BootID != "" && m.BootID != other.BootID && member.SameMachine(m.Hardware, other.Hardware)
}

// AheadOf returns the machine of a node if it has seen lost entries.
func (d *Doubt) AheadOf(node string) (Machine, bool) {
	if i, found := d.searchAhead(node); found {
		return d.Ahead[i], true
	}
	return Machine{}, false
}

func (d *Doubt) searchAhead(node string) (int, bool) {
	return slices.BinarySearchFunc(d.Ahead, node, func(m Machine, node string) int { return strings.Compare(m.Node, node) })
}

func (d *Doubt) removeAhead(node string) {
	if i, found := d.searchAhead(node); found {
		d.Ahead = slices.Delete(d.Ahead, i, i+1)
	}
	if len(d.Ahead) == 0 {
		d.Ahead = nil // as in a state from a snapshot
	}
}

func (s *State) foundAhead(c FoundAhead, stamp int64) Result {
	d := &s.doubt
	i, found := d.searchAhead(c.Node)
	switch {
	case s.Level() < aheadLevel:
		return Result{Reason: reason.Level}
	case c.Term != s.term:
		return Result{Reason: reason.StaleTerm}
	case c.Node == "" || len(c.Node) > member.MaxNodeName || len(c.BootID) > member.MaxBootID || len(c.Hardware) > member.MaxHardware:
		return Result{Reason: reason.Invalid}
	case found:
		return Result{Reason: reason.WrongState}
	}

	d.Ahead = slices.Insert(d.Ahead, i, c.Machine)
	if d.Settled = slices.DeleteFunc(d.Settled, func(node string) bool { return node == c.Node }); len(d.Settled) == 0 {
		d.Settled = nil
	}
	if !d.Open() {
		d.Late, d.Since = true, stamp
		s.retained.Frozen, s.views.Frozen = true, true
		s.noteRevocable()
		s.distrustPins() // more than one disk has lost entries
		s.note(Event{Kind: DoubtOpened})
	}
	return Result{Node: c.Node}
}

func (s *State) aheadRebooted(c AheadRebooted, stamp int64) Result {
	ahead, found := s.doubt.AheadOf(c.Node)
	switch {
	case c.Term != s.term:
		return Result{Reason: reason.StaleTerm}
	case !found || !ahead.IsOtherBoot(c.Machine):
		return Result{Reason: reason.NotPending}
	}

	s.doubt.removeAhead(c.Node)
	s.noteFailure(c.Node)
	if n, _ := s.members.Node(c.Node); s.LoginPresumed(c.Node) { // it stands for that boot, and no login can replace it
		return s.settleReboot(member.NodeID{Node: n.Name, Incarnation: n.Incarnation}, rebootReason(ahead.BootID, c.BootID), stamp)
	}
	return Result{Node: c.Node}
}

// settleReboot ends the fence of an incarnation whose machine has booted since. That does not settle a doubt: the new
// boot may have begun before the loss, and hold what was lost.
func (s *State) settleReboot(l member.NodeID, by string, stamp int64) Result {
	if s.Level() < aheadLevel {
		return s.settleFence(s.term, l, member.FenceSucceeded, by, stamp)
	}
	return s.endFence(l, member.FenceSucceeded, by, stamp)
}

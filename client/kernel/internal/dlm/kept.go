package dlm

import (
	"fmt"
	"maps"
	"slices"

	"lock_gulmd/client/kernel/internal/nodewait"
	"lock_gulmd/client/machine"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/names"
)

// All lockspaces share the entries in comms. One that has no slot for a failed member keeps its entry until it has started. One that
// has to report the failure starts only when the entry is gone. So with several failed nodes, lockspaces can wait for each other.

// keeps reports whether the entry of a node in comms must stand until the lockspace has started.
func (n *spaceNote) keeps(number int) bool {
	return slices.ContainsFunc(n.Kept, func(m member) bool { return m.Number == number })
}

// awaitedPeers returns the numbers of the failed members whose entries in comms must go before the start. The caller holds mu.
func (s *space) awaitedPeers() (numbers []int) {
	for _, g := range s.gone {
		if g.Joined > s.note.Started { // the kernel was never started with it, so it has nothing to report
			continue
		}
		if s.hasFailedPeer(g) && !s.note.keeps(g.Number) {
			numbers = append(numbers, g.Number)
		}
	}
	return numbers
}

// hasFailedPeer reports whether the entry of a member in comms is still to be removed. The caller holds mu.
func (c *Controller) hasFailedPeer(m machine.ViewMember) bool {
	p := c.notes.Peers[m.Number]
	return p != nil && p.Failed && p.Incarnation == m.Incarnation
}

// waitsFor reports whether the lockspace can start only after another one. One that leaves needs no start. The caller holds mu.
func (s *space) waitsFor(other *space) bool {
	if other.note.Leaving || other.note.Run != stopped {
		return false
	}
	return slices.ContainsFunc(s.awaitedPeers(), other.note.keeps)
}

// checkDeadlock asks for the fence if the lockspace waits for itself. Whichever lockspace of the cycle started first would skip a
// replay, or report a member without a slot. The caller holds mu.
func (s *space) checkDeadlock() error {
	reached := []*space{s}
	for i := 0; i < len(reached); i++ {
		waiter := reached[i]
		if waiter.waitsFor(s) {
			return s.fail(gulmerr.New(gulmerr.ErrWrongState, "several nodes have failed while the kernel was assigning the journals of %s and %s: "+
				"neither can recover first, so this machine has to be fenced, too", s.name, waiter.name))
		}
		for _, other := range s.spaces {
			if waiter.waitsFor(other) && !slices.Contains(reached, other) {
				reached = append(reached, other)
			}
		}
	}
	return nil
}

// entryWaits returns the waits of the lockspaces that cannot start because another one needs an entry in comms.
func (c *Controller) entryWaits() map[nodewait.Key]string {
	c.mu.Lock()
	defer c.mu.Unlock()
	waits := map[nodewait.Key]string{}
	for _, s := range c.spaces {
		for _, m := range s.blockedMembers() {
			if keeper := c.keeperOf(m.Number); keeper != "" {
				waits[spaceWait(machine.WaitRecovery, s.name, causeEntry)] = fmt.Sprintf(
					"lockspace %s has to recover from the failure of node %s first", names.KernelLockspace(keeper), m.Node)
			}
		}
	}
	return waits
}

// blockedMembers returns the former and new members whose entries in comms are still to be removed or replaced. The caller holds mu.
func (s *space) blockedMembers() (blocked []machine.ViewMember) {
	v, awaited := s.view(), s.awaitedPeers()
	for _, m := range v.Gone {
		if s.note.Run == stopped && slices.Contains(awaited, m.Number) {
			blocked = append(blocked, m)
		}
	}
	for _, m := range v.Members {
		if p := s.notes.Peers[m.Number]; p != nil && p.Incarnation < m.Incarnation {
			blocked = append(blocked, m)
		}
	}
	return blocked
}

// keeperOf returns the first lockspace by name that needs the entry of a node in comms, "" if none does. The caller holds mu.
func (c *Controller) keeperOf(number int) string {
	for _, name := range slices.Sorted(maps.Keys(c.notes.Lockspaces)) {
		note := c.notes.Lockspaces[name]
		if note.keeps(number) {
			return name
		}
		if slices.ContainsFunc(note.Members, func(m member) bool { return m.Known && m.Number == number && !c.canReport(name, note, m) }) {
			return name
		}
	}
	return ""
}

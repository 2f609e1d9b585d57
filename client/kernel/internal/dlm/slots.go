package dlm

import (
	"slices"
	"strings"

	"lock_gulmd/client/machine"
)

// canReport reports whether the user of a lockspace could recover a member that the kernel reports as failed. The caller holds mu.
func (c *Controller) canReport(name string, note *spaceNote, m member) bool {
	return note.Slotless || c.knowsSlot(name, note, m)
}

// knowsSlot reports whether the kernel could tell the file system which journal a member has. The caller holds mu.
func (c *Controller) knowsSlot(name string, note *spaceNote, m member) bool {
	if note.Run != running {
		return note.Slots || note.Run == stopped && note.OldSlots && m.Recovered
	}
	status, err := c.recoverStatus(name)
	return err == nil && status&slotsDone != 0
}

// hasOldSlots reports whether the kernel has the slots of the members that were there when a recovery finished, although
// recover_status does not say so. The status has no bit for the end of slot assignment on most members, and may change between
// a read and a stop. The log is exact. The caller holds mu.
func (c *Controller) hasOldSlots(name string, note *spaceNote) bool {
	return slotsInLog(c.recoveryLog(), name, note.Slots || note.OldSlots)
}

// recoveryLog returns the kernel's log, or nothing if it cannot be read or the DLM does not log its recoveries.
func (c *Controller) recoveryLog() []string {
	if logged, _ := c.Kernel.ReadFile(cluster + "/log_info"); logged != "1" {
		return nil
	}
	lines, err := c.Kernel.Log()
	if err != nil {
		return nil
	}
	return lines
}

// slotsInLog follows the recoveries of a lockspace in the kernel's log. Each one first asks every member for an answer, then forgets
// all slots, then gets them again. before says whether they were known at the last stop. Without a line of a recovery they are unknown.
func slotsInLog(lines []string, name string, before bool) bool {
	known, seen := before, false
	for _, line := range lines {
		what, ok := strings.CutPrefix(line, "dlm: "+name+": ")
		words := strings.Fields(what)
		if !ok || len(words) < 2 || strings.Contains(what, ": ") { // the last is of a lockspace with a longer name
			continue
		}
		switch {
		case words[0] == "dlm_recover":
			before = known
		case words[0] == "dlm_recover_members" && words[1] == "error": // it was stopped before all had answered
			known = before
		case words[0] == "dlm_recover_members":
			before, known = known, false
		case words[0] == "dlm_recover_members_wait":
			before, known = false, false
		case words[0] == "generation" && slices.Contains(words, "slots"):
			before, known = true, true
		default:
			continue
		}
		seen = true
	}
	return known && seen
}

// addUnknownSlots adds the members to a report whose failure would cost this machine, too.
func (c *Controller) addUnknownSlots(report []machine.SilentPeer) []machine.SilentPeer {
	c.mu.Lock()
	defer c.mu.Unlock()
	for name, note := range c.notes.Lockspaces {
		if note.Leaving || note.Slotless || !c.isAssigning(name, note) {
			continue
		}
		for _, m := range note.Members {
			if m.Recovered && m.Number != c.notes.Own.Number {
				entry(&report, node{m.Number, m.Incarnation}).SlotUnknown = true
			}
		}
	}
	return report
}

// isAssigning reports whether the kernel has forgotten the slots and not got them again. The caller holds mu.
func (c *Controller) isAssigning(name string, note *spaceNote) bool {
	status, err := c.recoverStatus(name)
	if err != nil || status&membersDone == 0 {
		return !note.Slots && !note.OldSlots
	}
	return status&slotsDone == 0 && !c.hasOldSlots(name, note)
}

package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
)

// kernelRows returns the table of lockspaces of the kernel's DLM: file systems, mirrors and volume groups.
func kernelRows(spaces []*gulmv1.LockspaceInfo) [][]string {
	rows := [][]string{{"LOCKSPACE", "USED FOR", "STATE", "MEMBERS"}}
	for _, sp := range spaces {
		v := sp.GetView()
		var members []string
		for _, m := range v.GetMembers() {
			members = append(members, kernelMember(m))
		}
		rows = append(rows, []string{
			tool.Line(sp.GetLockspace()), usedFor(sp), kernelState(v), tool.Line(strings.Join(members, ", ")),
		})
	}
	return rows
}

// usedFor returns for what machines use a lockspace of the kernel's DLM, "-" if that is not known.
func usedFor(sp *gulmv1.LockspaceInfo) string { return tool.Line(cmp.Or(sp.GetUsedFor(), "-")) }

// kernelMember names a member with its journal, and what it does if it does not just use the lockspace.
func kernelMember(m *gulmv1.ViewMember) string {
	var notes []string
	if journal, _ := names.UnmarkJournal(m.JournalNumber()); journal >= 0 {
		notes = append(notes, fmt.Sprintf("journal %d", journal))
	}
	switch m.GetStanding() {
	case gulmv1.ViewStanding_VIEW_STANDING_PRESENT:
	case gulmv1.ViewStanding_VIEW_STANDING_EXPIRED, gulmv1.ViewStanding_VIEW_STANDING_FENCED:
		notes = append(notes, "failed")
	default:
		notes = append(notes, viewStanding(m.GetStanding()))
	}
	if len(notes) == 0 {
		return m.GetNode()
	}
	return m.GetNode() + " (" + strings.Join(notes, ", ") + ")"
}

// kernelState says what the members of a lockspace do.
func kernelState(v *gulmv1.ViewInfo) string {
	var gone []string
	for _, m := range v.GetGone() {
		gone = append(gone, m.GetNode())
	}
	gone = slices.Compact(gone)
	since := " for " + tool.Ago(v.GetAgeMs())
	switch {
	case v.GetPhase() == gulmv1.ViewPhase_VIEW_PHASE_READY:
		return "in use"
	case v.GetPhase() == gulmv1.ViewPhase_VIEW_PHASE_STARTING && len(gone) > 0:
		return "recovering " + tool.Line(strings.Join(gone, ", ")) + since
	case v.GetPhase() == gulmv1.ViewPhase_VIEW_PHASE_STARTING:
		return "starting" + since
	}
	return "suspended" + since
}

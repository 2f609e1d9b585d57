package view

import "slices"

// waitLevel is the cluster's level from which joins and clean leaves wait for a view that is starting.
const waitLevel = 3

// SetLevel says which level the cluster has during the following calls; without it the rules are those of level 1.
func (t *Table) SetLevel(level uint32) { t.level = level }

// changeAfterStart is change for a member that joins or leaves, unless that can wait until the view is ready. A kernel that is
// stopped while it assigns journals cannot recover a failed member until its next start has assigned them.
func (t *Table) changeAfterStart(v *View, m *Member) {
	if t.level < waitLevel || !v.isWaiting(m) {
		t.change(v)
	}
}

// isWaiting reports whether a member's join or leave waits for the end of the start. One that leaves before it has confirmed the
// start will never do its part, so the others might never finish.
func (v *View) isWaiting(m *Member) bool {
	return v.Phase == Starting && (m.Standing == Joining || m.Standing == Leaving && m.Confirmed)
}

// TakesPart reports whether a member is told the present phase, and the others may need to reach it.
func (v *View) TakesPart(m *Member) bool {
	return m.Standing == Present || m.listed() && v.isWaiting(m)
}

// dropJoiner ends a join that waits. No other member has been told of it, so none has to stop.
func (t *Table) dropJoiner(v *View, session uint64) {
	v.Members = slices.DeleteFunc(v.Members, func(m Member) bool { return m.Session == session })
	t.events = append(t.events, v.leftEvent(session))
}

package view

import (
	"cmp"
	"slices"
)

// change is called after the members of a view, or their standings, have changed: all stop, unless they
// are about to.
func (t *Table) change(v *View) {
	if v.Phase != Stopping {
		v.Number++
		t.enterPhase(v, Stopping)
	}
	t.advance(v)
}

// enterPhase begins a phase and tells the members that it concerns.
func (t *Table) enterPhase(v *View, p Phase) {
	v.Phase, v.Changed, v.Since = p, t.index, t.stamp
	for i := range v.Members {
		v.Members[i].Confirmed = false
	}
	for i := range v.Members {
		if m := &v.Members[i]; v.TakesPart(m) {
			t.events = append(t.events, v.event(m.Session))
		}
	}
}

// advance ends the phases for which nothing is awaited any more. A view without members is forgotten: the
// next member starts alone, and recovers everything.
func (t *Table) advance(v *View) {
	for !t.Frozen && v.Phase != Ready && v.Awaited() == 0 {
		switch v.Phase {
		case Stopping:
			t.replaceList(v)
			if len(v.Members) == 0 {
				i, _ := t.find(v.Lockspace)
				t.views = slices.Delete(t.views, i, i+1)
				return
			}
			t.enterPhase(v, Listing)
		case Listing:
			t.enterPhase(v, Starting)
		default:
			v.Gone = nil
			t.enterPhase(v, Ready)
			if slices.ContainsFunc(v.Members, func(m Member) bool { return m.Standing != Present }) { // it has waited for this
				t.change(v)
				return
			}
		}
	}
}

// replaceList makes the members those of the new list.
func (t *Table) replaceList(v *View) {
	var list []Member
	for _, m := range v.Members {
		switch m.Standing {
		case Present:
			list = append(list, m)
			continue
		case Joining:
			m.Standing, m.Joined = Present, v.Number
			list = append(list, m)
			continue
		case Leaving, Withdrawing:
			t.events = append(t.events, v.leftEvent(m.Session))
		default:
			t.former = append(t.former, Former{v.Lockspace, m.Session})
		}
		if m.Standing != Leaving && m.listed() {
			v.Gone = append(v.Gone, m)
		}
	}
	v.Members = list
	slices.SortFunc(v.Gone, func(a, b Member) int {
		return cmp.Or(cmp.Compare(a.Number, b.Number), cmp.Compare(a.Joined, b.Joined))
	})
}

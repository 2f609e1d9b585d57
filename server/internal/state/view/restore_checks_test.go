package view

import (
	"slices"
	"testing"
)

func TestRestore_KeepsFrozenAndRejectsImpossibleViews(t *testing.T) {
	for name, change := range map[string]func(*View){
		"sound":           func(*View) {},
		"unrecovered":     func(v *View) { v.Gone = slices.Grow(v.Gone, 1)[:1] },
		"fenced member":   func(v *View) { v.Members[0].Standing = Fenced },
		"lockspace twice": func(v *View) { v.Lockspace = 1 },
		"member twice":    func(v *View) { v.Members = append(v.Members, v.Members[0]) },
	} {
		var m Member
		m.Session, m.Node, m.Number, m.Standing, m.Joined = 1, "n", 1, Present, 1
		views := []View{{Lockspace: 1, Number: 1, Phase: Ready, Members: []Member{m}}, {Lockspace: 2, Number: 1, Phase: Ready, Members: []Member{m}}}
		change(&views[1])
		var table Table
		if err := table.Restore(views, true); (err == nil) != (name == "sound") || err == nil && !table.Frozen {
			t.Errorf("%s: %v, frozen %v", name, err, table.Frozen)
		}
	}
}

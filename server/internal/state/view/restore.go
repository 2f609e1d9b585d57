package view

import (
	"fmt"
)

// Restore replaces everything, as read from a snapshot, and takes the slice over. The error says what is
// impossible.
func (t *Table) Restore(views []View, frozen bool) error {
	*t = Table{Frozen: frozen, views: views}
	return t.Check()
}

// Check returns the first inconsistency, nil if there is none.
func (t *Table) Check() error {
	for i := range t.views {
		v := &t.views[i]
		if v.Lockspace == 0 || i > 0 && t.views[i-1].Lockspace >= v.Lockspace {
			return fmt.Errorf("views: lockspace %d is out of order", v.Lockspace)
		}
		if err := v.check(); err != nil {
			return fmt.Errorf("view %d of lockspace %d: %w", v.Number, v.Lockspace, err)
		}
	}
	return nil
}

func (v *View) check() error {
	if v.Number == 0 || v.Phase < Stopping || v.Phase > Ready || len(v.Members) == 0 {
		return fmt.Errorf("phase %d with %d members", v.Phase, len(v.Members))
	}
	if v.Phase == Ready && len(v.Gone) > 0 {
		return fmt.Errorf("it is ready, and %d former members are not recovered", len(v.Gone))
	}
	for i := range v.Members {
		m := &v.Members[i]
		switch {
		case m.Session == 0 || m.Node == "" || m.Number == 0 || m.Standing > Fenced || m.Joined > v.Number:
			return fmt.Errorf("member %+v is impossible", *m)
		case i > 0 && v.Members[i-1].Number >= m.Number:
			return fmt.Errorf("node number %d is out of order", m.Number)
		case v.Phase != Stopping && m.Standing != Present && !v.isWaiting(m), m.Standing == Present && !m.listed(), m.Standing == Joining && m.listed():
			return fmt.Errorf("member %s has standing %d in phase %d since view %d", m.Node, m.Standing, v.Phase, m.Joined)
		}
	}
	return nil
}

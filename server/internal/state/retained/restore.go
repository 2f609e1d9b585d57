package retained

import "fmt"

// Restore replaces the entries, as read from a snapshot, and takes the slice over. The
// error says which entry cannot be.
func (t *Table) Restore(entries []Entry, last uint32) error {
	*t = Table{entries: entries, last: last}
	for i := range entries {
		t.index(&entries[i])
	}
	return t.Check()
}

// Check returns the first inconsistency, nil if there is none.
func (t *Table) Check() error {
	before := uint32(0)
	for i := range t.entries {
		e := &t.entries[i]
		if err := e.check(); err != nil {
			return fmt.Errorf("retained entry %d: %w", e.Number, err)
		}
		if e.Number <= before || e.Number > t.last {
			return fmt.Errorf("retained entry %d comes after %d, the last number given out is %d", e.Number, before, t.last)
		}
		before = e.Number
	}
	return t.checkIndex()
}

func (e *Entry) check() error {
	switch {
	case e.Lockspace == 0 || e.Node == "" || e.Incarnation == 0 || e.Session == 0:
		return fmt.Errorf("lockspace %d, node %q, incarnation %d or session %d is missing", e.Lockspace, e.Node, e.Incarnation, e.Session)
	case e.Policy >= Policies:
		return fmt.Errorf("policy %d is unknown", e.Policy)
	case (e.Until == Hold) != (e.HoldUntil > 0):
		return fmt.Errorf("it waits for %#x, and its hold ends at %d", e.Until, e.HoldUntil)
	case e.Until&^every != 0 && e.Until != Hold:
		return fmt.Errorf("it waits for %#x, which is unknown", e.Until)
	case e.Until&(Fence|Operator)&^e.Policy.OnFailure() != 0: // Boot follows a shutdown under any policy
		return fmt.Errorf("it waits for %#x under policy %d, whose failures wait for %#x", e.Until, e.Policy, e.Policy.OnFailure())
	case e.JID < NoJournal || e.Until&Journal != 0 && e.JID == NoJournal:
		return fmt.Errorf("it names journal %d and waits for %#x", e.JID, e.Until)
	case e.Until&Adoption != 0 && e.Until != Adoption:
		return fmt.Errorf("it waits for adoption and %#x", e.Until&^Adoption)
	}
	return nil
}

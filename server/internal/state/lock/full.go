package lock

// Full says which limits of a table are reached, so that new requests are refused.
type Full struct{ Locks, Resources, Lockspaces bool }

// Full returns the limits that are reached.
func (t *Table) Full() Full {
	return Full{
		Locks:      overLimit(t.records(), t.limits.Locks),
		Resources:  overLimit(t.liveResources(), t.limits.Resources),
		Lockspaces: overLimit(len(t.spaces), t.limits.Lockspaces) && t.spareSpace() == nil,
	}
}

//go:build invariants

package retained

// Thawing reports whether TakeThawed has something to return. Until the lock table has asked, requests wait that could be granted.
func (t *Table) Thawing() bool { return t.thawed != 0 }

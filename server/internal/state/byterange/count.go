package byterange

// Counter learns how many ranges and waiting requests a session has gained, or lost if the number is negative. Retained ranges are lost.
type Counter interface {
	Count(session uint64, by int)
}

func (t *Table) count(o Owner, by int) {
	if t.Counter != nil && o.live() {
		t.Counter.Count(o.Session, by)
	}
}

// Count tells a counter of all that sessions have in the file.
func (f *FileState) Count(c Counter) {
	for i := range f.Ranges {
		if o := f.Ranges[i].Owner; o.live() {
			c.Count(o.Session, 1)
		}
	}
	for i := range f.Waits {
		c.Count(f.Waits[i].Owner.Session, 1)
	}
}

package state

// Mark is a moment in the order of results: how many of each kind came before it. Between two marks, results are in the
// order of these fields.
type Mark struct{ Replies, Events, Journals, Views int }

// mark records that the next reply follows the events so far, unless an earlier mark says so.
func (s *State) mark(r *Result) {
	var last Mark
	if len(r.Marks) > 0 {
		last = r.Marks[len(r.Marks)-1]
	}
	last.Replies = len(r.Replies)
	if now := (Mark{len(r.Replies), s.locks.PendingEvents(), s.journals.PendingEvents(), s.views.PendingEvents()}); now != last {
		r.Marks = append(r.Marks, now)
	}
}

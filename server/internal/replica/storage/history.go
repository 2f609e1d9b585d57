package storage

// History says which entries a disk contains, in its log or in a snapshot.
type History struct {
	termAt func(index uint64) (uint64, error)
	// Begin is the index of the first entry of the log, or of the one that an empty log expects.
	Begin uint64
	// Newest is the newest snapshot and name its name; zero and "" without one.
	Newest Position
	Name   string
	// anchors are known entries that vouch for compacted ones: the newest snapshot, the first entry of the log, and the
	// snapshot right before that.
	anchors []Position
}

// NewHistory takes the first index of the log, the snapshots with the newest first, and a function that returns the
// term of an entry, 0 if there is none.
func NewHistory(first uint64, snapshots []StoredSnapshot, termAt func(uint64) (uint64, error)) (*History, error) {
	h := &History{termAt: termAt}
	if len(snapshots) > 0 {
		h.Name, h.Newest = snapshots[0].Name, snapshots[0].At
	}
	if first == 0 {
		h.Begin, h.anchors = h.Newest.Index+1, []Position{h.Newest}
		return h, nil
	}

	term, err := termAt(first)
	if err != nil {
		return nil, err
	}
	var before Position
	for _, s := range snapshots {
		if s.At.Index == first-1 && s.At.Term > before.Term {
			before = s.At
		}
	}
	h.Begin, h.anchors = first, []Position{h.Newest, {term, first}, before}
	return h, nil
}

// Has reports whether an entry is certainly part of the history. For a compacted one a later entry of the same term is
// the proof: one leader wrote both. The zero position, which precedes every log, is part of it.
func (h *History) Has(at Position) (bool, error) {
	if at.Index >= h.Begin {
		term, err := h.termAt(at.Index)
		return err == nil && term == at.Term, err
	}
	for _, anchor := range h.anchors {
		if anchor.Term == at.Term && at.Index <= anchor.Index {
			return true, nil
		}
	}
	return at == Position{}, nil
}

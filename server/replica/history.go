package replica

// history says which entries a disk contains, in its log or in a snapshot.
type history struct {
	disk *disk
	// begin is the index of the first entry of the log, or of the one that an empty log expects.
	begin uint64
	// newest is the newest snapshot and name its name; zero and "" without one.
	newest position
	name   string
	// anchors are known entries that vouch for compacted ones: the newest snapshot, the first entry of the log, and the
	// snapshot right before that.
	anchors []position
}

func (d *disk) readHistory() (*history, error) {
	h := &history{disk: d}
	first, err := d.log.FirstIndex()
	if err != nil {
		return nil, err
	}
	snapshots, err := d.snapshots()
	if err != nil {
		return nil, err
	}
	if len(snapshots) > 0 {
		h.name, h.newest = snapshots[0].name, snapshots[0].at
	}
	if first == 0 {
		h.begin, h.anchors = h.newest.Index+1, []position{h.newest}
		return h, nil
	}

	term, err := d.termAt(first)
	if err != nil {
		return nil, err
	}
	var before position
	for _, s := range snapshots {
		if s.at.Index == first-1 && s.at.Term > before.Term {
			before = s.at
		}
	}
	h.begin, h.anchors = first, []position{h.newest, {term, first}, before}
	return h, nil
}

// has reports whether an entry is certainly part of the history. For a compacted one a later entry of the same term is
// the proof: one leader wrote both. The zero position, which precedes every log, is part of it.
func (h *history) has(at position) (bool, error) {
	if at.Index >= h.begin {
		term, err := h.disk.termAt(at.Index)
		return err == nil && term == at.Term, err
	}
	for _, anchor := range h.anchors {
		if anchor.Term == at.Term && at.Index <= anchor.Index {
			return true, nil
		}
	}
	return at == position{}, nil
}

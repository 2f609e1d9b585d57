package rpc

import "lock_gulmd/server/internal/state"

// nodeNames returns the name of the node of each session that is logged in or left retained
// locks.
func nodeNames(s *state.State) map[uint64]string {
	names := map[uint64]string{}
	for i := range s.Retained().All() {
		e := &s.Retained().All()[i]
		names[e.Session] = e.Node
	}
	for _, x := range s.Members().Sessions() {
		names[x.Number] = x.Node
	}
	return names
}

// nodesIn is nodeNames, as they are now, for the sessions that some replies name.
func (e *Edge) nodesIn(replies []state.Reply) map[uint64]string {
	names := map[uint64]string{}
	for i := range replies {
		for _, h := range replies[i].Holders {
			names[uint64(h.Session)] = ""
		}
		for _, c := range replies[i].Conflicts {
			names[c.Owner.Session] = ""
		}
	}
	e.cfg.Machine.View(func(s *state.State) {
		ended := 0
		for number := range names {
			x, known := s.Members().Session(number)
			if names[number] = x.Node; !known {
				ended++
			}
		}
		for all := s.Retained().All(); ended > 0 && len(all) > 0; all = all[1:] {
			if name, wanted := names[all[0].Session]; wanted && name == "" {
				names[all[0].Session], ended = all[0].Node, ended-1
			}
		}
	})
	return names
}

// heldFor is status.Model.EntryWaits, once for all locks of an entry.
func (w *lockLister) heldFor(entry uint32) string {
	text, known := w.waits[entry]
	if !known && entry != 0 {
		text = w.edge.model.EntryWaits(w.state, entry)
		w.waits[entry] = text
	}
	return text
}

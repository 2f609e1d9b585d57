package pinning

import (
	"maps"
	"sync"

	"lock_gulmd/server/internal/state"
)

// Heeds knows which processes can handle what a pin forbids; the stop of any other could reset its machine. It is not in the log, since
// a process with a watchdog repeats its login in each term. It outlasts the Pins, which a change of the settings replaces within a term.
type Heeds struct {
	mu        sync.Mutex
	term      uint64
	bySession map[uint64]bool
}

// Note records what the newest login of a session has said.
func (h *Heeds) Note(session uint64, heeds bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.bySession == nil {
		h.bySession = map[uint64]bool{}
	}
	h.bySession[session] = heeds
}

// begin forgets earlier terms: another release may have taken a session over since.
func (h *Heeds) begin(term uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.term != term {
		h.term, h.bySession = term, nil
	}
}

func (h *Heeds) of(session uint64) (heeds, told bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	heeds, told = h.bySession[session]
	return heeds, told
}

func (h *Heeds) forgetEnded(s *state.State) {
	h.mu.Lock()
	defer h.mu.Unlock()
	maps.DeleteFunc(h.bySession, func(session uint64, _ bool) bool {
		_, exists := s.Members().Session(session)
		return !exists
	})
}

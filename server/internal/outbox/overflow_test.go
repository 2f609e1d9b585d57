package outbox

import (
	"errors"
	"testing"

	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/journal"
	"lock_gulmd/server/internal/state/lock"
)

// TestOutbox_overflowTellsNothing: a session that is disconnected because it takes
// nothing gets no index either: it would resume after that and miss a grant.
func TestOutbox_overflowTellsNothing(t *testing.T) {
	h := NewHub(2)
	o := h.Attach(1, Message{Index: 4})
	h.Deliver(applied(5, &state.Batch{}, state.Result{
		Events:   []lock.Event{granted(1, 7)},
		Journals: []journal.Event{{Session: 1, Kind: journal.EventRecover, Lockspace: 1}},
	}))
	batchOf(h, 6, replies(1, 1, 2))
	m, err := woken(t, o)
	if !errors.Is(err, gulmerr.ErrLimit) || len(m.Journals) != 0 {
		t.Errorf("told %+v, %v, and not of the grant before", m, err)
	}
}

package outbox

import (
	"errors"
	"slices"
	"testing"
	"time"

	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/machine"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/journal"
	"lock_gulmd/server/internal/state/view"
)

func TestHub_NewTermEndsStreams(t *testing.T) {
	for command, want := range map[state.Command]error{state.Check{}: nil, state.BeginTerm{Term: 2}: gulmerr.ErrNotMaster} {
		h := NewHub(0)
		o := h.Attach(1, Message{})
		h.Deliver(&machine.Applied{Index: 1, Command: command})
		if _, err := o.Take(); !errors.Is(err, want) {
			t.Errorf("after %T: %v, want %v", command, err, want)
		}
	}
}

func TestParts_JournalFollowsEarlierView(t *testing.T) {
	h := NewHub(0)
	o := h.Attach(1, Message{})
	h.Deliver(&machine.Applied{Index: 1, Result: state.Result{Views: []view.Event{{Session: 1}}}})
	h.Deliver(&machine.Applied{Index: 2, Result: state.Result{Journals: []journal.Event{{Session: 1}}}})
	m, err := o.Take()
	if parts := slices.Collect(m.Parts); err != nil || len(parts) != 2 || len(parts[0].Views) != 1 || len(parts[1].Journals) != 1 {
		t.Errorf("%+v, %v", parts, err)
	}
}

func TestTake_WaitsForEndOfEntry(t *testing.T) {
	h := NewHub(0)
	o := h.Attach(1, Message{})
	h.touch(o).add([]state.Reply{{Session: 1}}, nil)
	taken := make(chan Message, 1)
	go func() {
		m, _ := o.Take()
		taken <- m
	}()
	// Neither a channel nor synctest can tell that a goroutine waits for a mutex. A stall here cannot fail the test.
	time.Sleep(50 * time.Millisecond)
	h.Deliver(&machine.Applied{Index: 7})
	if m := <-taken; len(m.Replies) != 1 || m.Index != 7 {
		t.Errorf("%+v, want the reply with index 7", m)
	}
}

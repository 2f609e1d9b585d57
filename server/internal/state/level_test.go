package state_test

import (
	"testing"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/reason"
)

// TestLevel_raise: the level only grows, by command of the present master, and a hold lasts
// until then.
func TestLevel_raise(t *testing.T) {
	s := state.New()
	index := uint64(0)
	apply := func(c state.Command, want reason.Reason) {
		t.Helper()
		index++
		if r := s.Apply(index, 1, c); r.Reason != want {
			t.Errorf("%+v: %v, want %v", c, r.Reason, want)
		}
	}
	apply(state.BeginTerm{Term: 2, Server: "s1"}, reason.None)
	if s.Level() != 1 {
		t.Errorf("a new cluster has level %d", s.Level())
	}

	apply(state.HoldLevel{Term: 1, Operator: "alice"}, reason.StaleTerm)
	apply(state.HoldLevel{Term: 2}, reason.Invalid)
	apply(state.HoldLevel{Term: 2, Operator: "alice"}, reason.None)
	apply(state.RaiseLevel{Term: 1, Level: 3}, reason.StaleTerm)
	apply(state.RaiseLevel{Term: 2, Level: 1}, reason.WrongState)
	if want := (state.Upgrade{Held: "alice"}); s.Upgrade() != want || s.Level() != 1 {
		t.Errorf("%+v, want %+v", s.Upgrade(), want)
	}

	apply(state.RaiseLevel{Term: 2, Level: 3, Release: "v1.3.0"}, reason.None)
	apply(state.RaiseLevel{Term: 2, Level: 2}, reason.WrongState)
	if want := (state.Upgrade{Level: 3, Release: "v1.3.0"}); s.Upgrade() != want || s.Level() != 3 {
		t.Errorf("%+v, want %+v", s.Upgrade(), want)
	}

	apply(state.HoldLevel{Term: 2, Operator: "alice"}, reason.None)
	apply(state.HoldLevel{Term: 2}, reason.None)
	if held := s.Upgrade().Held; held != "" {
		t.Errorf("still held by %q", held)
	}
}

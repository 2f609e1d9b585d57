package batch

import (
	"errors"
	"testing"

	"lock_gulmd/server/internal/codec"
	"lock_gulmd/server/internal/machine"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
)

func TestWrite_RejectsCommandsAboveTheClusterLevel(t *testing.T) {
	errProposed := errors.New("proposed")
	b := New(Config{Machine: machine.New(nil), Propose: func([]byte) (*replica.Future, error) { return nil, errProposed }})
	if _, err := b.Write(t.Context(), state.ResumeFencing{Term: 1}); !errors.Is(err, errProposed) {
		t.Errorf("a command of level 1: %v, want it proposed", err)
	}
	if _, err := b.Write(t.Context(), state.FoundAhead{Term: 1}); !errors.Is(err, codec.ErrLevel) {
		t.Errorf("a command of level 4: %v, want %v", err, codec.ErrLevel)
	}
}

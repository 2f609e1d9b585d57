package codec

import (
	"errors"
	"io"
	"testing"

	"lock_gulmd/server/state"
)

func TestSnapshot_IsNotWrittenAboveItsLevel(t *testing.T) {
	s := state.New()
	if err := WriteSnapshot(io.Discard, s); err != nil {
		t.Fatal(err)
	}
	s.Members().RestoreMigrated(1) // needs level 2
	if err := WriteSnapshot(io.Discard, s); !errors.Is(err, ErrLevel) {
		t.Errorf("%v, want %v", err, ErrLevel)
	}
}

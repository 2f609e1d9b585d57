package codec

import (
	"errors"
	"testing"

	"lock_gulmd/server/internal/state"
)

func TestEncodeFor_RejectsNewerCommandsAndFields(t *testing.T) {
	for _, c := range []state.Command{state.InvalidateValues{}, state.Expire{Unknown: true}} {
		for level, want := range map[uint32]error{1: ErrLevel, 2: nil} {
			if _, err := EncodeFor(level, 0, c); !errors.Is(err, want) {
				t.Errorf("%T at level %d: %v, want %v", c, level, err, want)
			}
		}
	}
}

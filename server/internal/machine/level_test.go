package machine

import (
	"bytes"
	"testing"

	"lock_gulmd/server/internal/codec"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
)

func TestLevel_OlderServerStops(t *testing.T) {
	var snapshot bytes.Buffer
	for _, knows := range []uint32{2, 1} {
		m := New(func(*Applied) {})
		m.Level = knows
		if _, stops := m.Apply(1, 1, codec.Encode(0, state.RaiseLevel{Level: 2})).(replica.Fault); stops != (knows < 2) {
			t.Errorf("a server of level %d stops: %v", knows, stops)
		}
		if err := codec.WriteSnapshot(&snapshot, m.Clone()); err != nil {
			t.Fatal(err)
		}
		if err := m.Restore(&snapshot); (err != nil) != (knows < 2) {
			t.Errorf("a server of level %d restores: %v", knows, err)
		}
	}
}

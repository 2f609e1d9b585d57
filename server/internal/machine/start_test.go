package machine_test

import (
	"bytes"
	"testing"

	"lock_gulmd/server/internal/codec"
	"lock_gulmd/server/internal/machine"
	"lock_gulmd/server/internal/state"
)

// An index that is too low would get a node fenced while it boots.
func TestStartIndex_IsNeverBeforeTheStart(t *testing.T) {
	applied, restored := machine.New(func(*machine.Applied) {}), machine.New(func(*machine.Applied) {})
	for i, await := range []int64{1000, 0, 1000, 0} {
		index := uint64(i + 1)
		applied.Apply(index, index, codec.Encode(0, state.BeginTerm{Term: index, Server: "lk1", Await: await}))
	}
	if got := applied.StartIndex(); got != 3 {
		t.Errorf("from the log: %d, want 3", got)
	}

	image, err := applied.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	var data bytes.Buffer
	if err := image.Persist(&data); err != nil {
		t.Fatal(err)
	}
	if err := restored.Restore(&data); err != nil {
		t.Fatal(err)
	}
	if got := restored.StartIndex(); got != 4 {
		t.Errorf("from a snapshot: %d, want 4", got)
	}
}

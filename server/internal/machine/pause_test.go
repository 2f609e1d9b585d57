package machine

import (
	"bytes"
	"testing"

	"lock_gulmd/server/internal/codec"
	"lock_gulmd/server/internal/state"
)

func TestWatchdogsPaused_FollowsEntriesAndSnapshots(t *testing.T) {
	m := joined(t)
	done(t, m, 4, state.RaiseLevel{Term: 1, Level: 4})
	done(t, m, 5, state.PauseFencing{Term: 1, Operator: "anna"})
	if !m.WatchdogsPaused() {
		t.Error("not paused during the pause")
	}
	var image bytes.Buffer
	if err := codec.WriteSnapshot(&image, m.Clone()); err != nil {
		t.Fatal(err)
	}
	done(t, m, 6, state.ResumeFencing{Term: 1, Operator: "anna"})
	if m.WatchdogsPaused() {
		t.Error("paused after the pause")
	}
	if err := m.Restore(&image); err != nil || !m.WatchdogsPaused() {
		t.Errorf("paused after a snapshot of the pause: %v, %v", m.WatchdogsPaused(), err)
	}
}

//go:build e2e

package live

import (
	"slices"
	"testing"
	"time"

	"lock_gulmd/client/internal/checktest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

func TestBoard_AlarmComesFirstAndWarningOnlyWithRoom(t *testing.T) {
	for shown, last := range map[int]string{0: "warning", maxShownWaits - 2: "warning", maxShownWaits - 1: "shown", 2 * maxShownWaits: "shown"} {
		var b Board
		b.ShowWaits(slices.Repeat([]Wait{{Text: "shown"}}, shown))
		beat := &gulmv1.SessionRequest{}
		b.AddTo(beat, time.Now(), Wait{Text: "alarm"}, Wait{Text: "warning"})
		waits := beat.GetWaits()
		checktest.Equal(t, "waits", len(waits), min(shown+2, maxShownWaits))
		checktest.Equal(t, "first", waits[0].GetText(), "alarm")
		checktest.Equal(t, "last", waits[len(waits)-1].GetText(), last)

		b.AddTo(beat, time.Now(), Wait{}, Wait{})
		checktest.Equal(t, "waits without the two", len(beat.GetWaits()), min(shown, maxShownWaits))
		for _, w := range beat.GetWaits() {
			checktest.Equal(t, "text", w.GetText(), "shown")
		}
	}
}

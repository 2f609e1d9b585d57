//go:build e2e

package live

import (
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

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

func TestBoard_LongWaitKeepsBothEndsAndMarksTheGap(t *testing.T) {
	sent := func(wait string) string {
		beat := &gulmv1.SessionRequest{}
		new(Board).AddTo(beat, time.Now(), Wait{Text: wait})
		return beat.GetWaits()[0].GetText()
	}
	fits := strings.Repeat("x", maxWaitText)
	checktest.Equal(t, "text that fits", sent(fits), fits)

	const cause, remedy = "member of the lockspace is not reached: ", "repair the network or open the port"
	for pad := range 8 { // so that the cuts fall on each byte of a word or a character
		for _, middle := range []string{"silent ", "€", "\xff€"} {
			long := cause + strings.Repeat("x", pad) + " " + strings.Repeat(middle, 100) + strings.Repeat("x", pad) + " " + remedy
			got := sent(long)
			head, tail, isMarked := strings.Cut(got, omission)
			if !isMarked || !strings.HasPrefix(head, cause) || !strings.HasSuffix(tail, remedy) || len(got) > maxWaitText || !utf8.ValidString(got) {
				t.Errorf("%q is sent as %q", long, got)
			}
			if middle == "silent " && !strings.Contains(got, " silent"+omission+"silent ") {
				t.Errorf("a word is cut in %q", got)
			}
		}
	}
}

//go:build e2e

package names

import (
	"strings"
	"testing"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/text"
)

// Clients of two releases that disagreed on a name would not exclude each other.
func TestNames_NeverChange(t *testing.T) {
	got := strings.Join(Slots("a", 3), "|")
	const want = "a|a\x00gulm slot 2|a\x00gulm slot 3"
	if got != want {
		t.Errorf("got %q", got)
	}
}

func TestNames_FitALock(t *testing.T) {
	if name := Slots(strings.Repeat("x", MaxJobName), MaxSlots)[MaxSlots-1]; len(name) > 255 {
		t.Errorf("the longest name has %d bytes", len(name))
	}
}

func FuzzSplit(f *testing.F) {
	for _, name := range []string{"backup", "a#2", "a\x00gulm slot 2", "a\x00gulm ", "a\x00gulm x\x1bx", "\x00gulm"} {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		proctest.Bound(t, len(name))
		if !text.IsPrintable(QuoteJob(name)) {
			t.Errorf("%q is shown as %q", name, QuoteJob(name))
		}
		slot := Slots(name, 2)[1]
		if !IsReserved(slot) || !IsSlot(slot, name) || IsSlot(name+separator+"other", name) {
			t.Errorf("the slot of %q is not recognized", name)
		}
		if job, role := SplitJob(slot); !IsReserved(name) && (job != name || role != "slot 2") {
			t.Errorf("%q is split into %q and %q", slot, job, role)
		}
	})
}

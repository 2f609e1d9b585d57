package gulmv1

import "testing"

func TestViewMember_JournalNumber(t *testing.T) {
	for field, want := range map[uint32]int{0: -1, 1: 0, 8: 7} {
		if got := (&ViewMember{Journal: field}).JournalNumber(); got != want {
			t.Errorf("field %d: got %d, want %d", field, got, want)
		}
	}
}

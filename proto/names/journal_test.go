package names

import "testing"

func TestMarkJournal(t *testing.T) {
	for journal, told := range map[int]int{-1: 999, 0: 1000, 191: 1191} {
		if got := MarkJournal(journal); got != told {
			t.Errorf("MarkJournal(%d) = %d, want %d", journal, got, told)
		}
		if got, marked := UnmarkJournal(told); got != journal || !marked {
			t.Errorf("UnmarkJournal(%d) = %d, %v", told, got, marked)
		}
	}
	for _, plain := range []int{-1, 0, 191, 998} {
		if got, marked := UnmarkJournal(plain); got != plain || marked {
			t.Errorf("UnmarkJournal(%d) = %d, %v", plain, got, marked)
		}
	}
}

package storage

import (
	"testing"
)

func TestHistory_HasOnlyWhatIsProven(t *testing.T) {
	h, err := NewHistory(20, []StoredSnapshot{{At: Position{2, 10}}}, func(uint64) (uint64, error) { return 4, nil })
	must(t, err)
	for at, want := range map[Position]bool{
		{}: true, {2, 5}: true, {2, 10}: true, {4, 19}: true, {4, 21}: true,
		{1, 5}: false, {2, 11}: false, {3, 21}: false,
	} {
		if has, err := h.Has(at); has != want || err != nil {
			t.Errorf("%+v: %v, %v", at, has, err)
		}
	}
}

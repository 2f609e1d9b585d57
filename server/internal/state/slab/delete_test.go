package slab

import (
	"slices"
	"testing"
)

func TestDeleteAt_EverySubset(t *testing.T) {
	const n = 8
	for subset := range 1 << n {
		var all, places, want []int
		for i := range n {
			all = append(all, i)
			if subset&(1<<i) != 0 {
				places = append(places, i)
			} else {
				want = append(want, i)
			}
		}
		if got := DeleteAt(all, places); !slices.Equal(got, want) || (got == nil) != (want == nil) {
			t.Errorf("without %v: %v", places, got)
		}
	}
}

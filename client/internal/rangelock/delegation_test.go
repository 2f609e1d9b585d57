package rangelock

import "testing"

func TestRoomOf(t *testing.T) {
	for number, want := range map[uint32]int{0: 0, 1: 0, 501: 500} {
		if got := roomOf(number); got != want {
			t.Errorf("roomOf(%d) = %d, want %d", number, got, want)
		}
	}
}

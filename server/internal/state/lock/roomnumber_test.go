package lock

import "testing"

func TestRoomNumber(t *testing.T) {
	for room, want := range map[uint32]uint32{0: 1, 500: 501} {
		if got := roomNumber(room); got != want {
			t.Errorf("roomNumber(%d) = %d, want %d", room, got, want)
		}
	}
}

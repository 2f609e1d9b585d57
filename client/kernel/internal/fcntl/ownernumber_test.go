package fcntl

import (
	"testing"

	"lock_gulmd/client"
)

func TestOwnerNumbers_carryThePID(t *testing.T) {
	n := ownerNumbers{used: map[uint64]bool{0x1267: true}}
	for pid, want := range map[uint32]uint64{0x42: 0x42, 0x1267: 0x1_0000_1267, 0: 0x1_0000_0000} {
		if got := n.unused(pid); got != want {
			t.Errorf("unused(%#x) = %#x, want %#x", pid, got, want)
		}
		if got := pidOf(client.RangeOwner(want)); got != pid {
			t.Errorf("pidOf(%#x) = %#x, want %#x", want, got, pid)
		}
	}
}

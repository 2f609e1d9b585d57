package names

import "testing"

func TestHeldForFence_KeepsItsWords(t *testing.T) {
	if got := HeldForFence("fs2"); got != "fence of node fs2" {
		t.Errorf("got %q", got)
	}
}

func TestIsHeldForFence(t *testing.T) {
	for heldFor, want := range map[string]bool{"": true, "fence of node fs2": true, "journal 1 of node fs2: fence of node fs2": false} {
		if got := IsHeldForFence("fs2", heldFor); got != want {
			t.Errorf("%q: got %v", heldFor, got)
		}
	}
}

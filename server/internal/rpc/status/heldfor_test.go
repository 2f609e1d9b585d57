//go:build e2e

package status

import "testing"

func TestHeldForFence(t *testing.T) {
	if got := heldForFence("fs2"); got != "fence of node fs2" {
		t.Errorf("got %q", got)
	}
}

package timing

import "testing"

func TestWakeUp_DoesNotBlock(t *testing.T) {
	c := make(chan struct{}, 1)
	WakeUp(c)
	WakeUp(c)
	if len(c) != 1 {
		t.Errorf("%d wake-ups are pending, want 1", len(c))
	}
}

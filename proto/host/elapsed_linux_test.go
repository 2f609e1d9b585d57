package host

import (
	"testing"
	"time"
)

func TestElapsed_Advances(t *testing.T) {
	const pause = 20 * time.Millisecond
	before := SinceBoot()
	time.Sleep(pause)
	if after := SinceBoot(); before <= 0 || after-before < pause/2 {
		t.Errorf("%v, and %v after a pause of %v", before, after, pause)
	}
}

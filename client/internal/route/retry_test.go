package route

import (
	"testing"
	"testing/synctest"
	"time"
)

// TestTiming_Pauses: a pause is between half and all of a time that doubles from the shortest to
// the longest.
func TestTiming_Pauses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := Pauses{Min: 50 * time.Millisecond, Max: time.Second}
		for _, ms := range []int{50, 100, 200, 400, 800, 1000, 1000} {
			want := time.Duration(ms) * time.Millisecond
			began := time.Now()
			p.Wait(t.Context())
			if took := time.Since(began); took < want/2 || took > want {
				t.Errorf("waited %v, want %v to %v", took, want/2, want)
			}
		}
		p.Reset()
		began := time.Now()
		if p.Wait(t.Context()); time.Since(began) > 50*time.Millisecond {
			t.Errorf("after a success %v", time.Since(began))
		}
	})
}

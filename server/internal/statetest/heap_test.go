package statetest

import "testing"

// complaints counts the errors of a test instead of failing it.
type complaints struct {
	testing.TB
	n int
}

func (c *complaints) Errorf(string, ...any) { c.n++ }

func TestWantFlatHeap_NoticesEightBytesPerAttempt(t *testing.T) {
	for keeps, want := range map[bool]int{false: 0, true: 1} {
		c := &complaints{TB: t}
		var kept []int64
		WantFlatHeap(c, func(i int) bool {
			if kept = append(kept, int64(i)); !keeps {
				kept = nil
			}
			return true
		})
		if c.n != want {
			t.Errorf("keeps %v: %d errors", keeps, c.n)
		}
	}
}

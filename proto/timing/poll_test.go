//go:build e2e

package timing

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestSleep_EndsAtAMultipleOfThePeriod(t *testing.T) {
	const period = 100 * time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		zero := time.Now()
		for work, want := range map[int64]int64{0: 100, 1: 99, 49: 51, 50: 150, 99: 101, 230: 70} {
			time.Sleep(time.Duration(work) * time.Millisecond)
			began := time.Now()
			if !SleepToPoll(t.Context(), period) || time.Since(began).Milliseconds() != want || time.Since(zero)%period != 0 {
				t.Errorf("after %d ms of work it slept for %v, want %d ms", work, time.Since(began), want)
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), period/2)
		defer cancel()
		if SleepToPoll(ctx, period) {
			t.Error("it slept beyond the end of its context")
		}
	})
}

package succession

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestWrites_DurationIsOfTheLastOneOrALongerOneInProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w WriteTimer
		must(t, w.Time(func() error { time.Sleep(2 * time.Second); return nil }))
		must(t, w.Time(func() error {
			for _, want := range []time.Duration{2 * time.Second, 2 * time.Second, 3 * time.Second} {
				if time.Sleep(time.Second); w.Duration() != want {
					t.Errorf("%v, want %v", w.Duration(), want)
				}
			}
			return nil
		}))
		if w.Finished.Load() != 2 {
			t.Errorf("%d writes have ended", w.Finished.Load())
		}
	})
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

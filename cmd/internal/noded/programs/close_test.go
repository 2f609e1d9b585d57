package programs

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"
)

func openEmpty(t *testing.T) *Programs {
	p, err := Open(t.TempDir(), nil, realKernel{}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// The guard runs during the long waits, so only the short one may come after it.
func TestClose_WaitsOnceForASlowKill(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const lastWatcher = 3 * time.Second
		p := openEmpty(t)
		p.inBackground(func() { time.Sleep(time.Minute) })
		p.watchers.Go(func() { <-p.Context().Done(); time.Sleep(lastWatcher) })
		takes := func(step func()) time.Duration { began := time.Now(); step(); return time.Since(began) }
		if got := takes(p.StopWatching); got != lastWatcher+ExitPatience {
			t.Errorf("StopWatching took %v", got)
		}
		if got := takes(p.Close); got != stopPeriod {
			t.Errorf("Close took %v", got)
		}
		time.Sleep(time.Minute)
	})
}

// The bubble fails if the guard is left running.
func TestCancel_StopsTheWatchersAndTheGuard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := openEmpty(t)
		if p.Cancel(); p.Context().Err() == nil {
			t.Error("the watchers go on")
		}
	})
}

package programs

import (
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/cmd/internal/noded/jobs"
)

// The deadlines are kept during the long wait, so only the short one may come after that.
func TestClose_WaitsOnceForASlowKill(t *testing.T) {
	withManualPasses(t, func(d *direct) {
		const lastWatcher = 3 * time.Second
		a := d.withJob(shortLease)
		d.heir(a)
		d.open(d.kernel)
		defer d.blockSearches()()
		p := d.programs
		p.watchers.Go(func() { <-p.Context().Done(); time.Sleep(lastWatcher) })
		time.AfterFunc(time.Second, func() { d.kernel.mu.Lock(); defer d.kernel.mu.Unlock(); d.kernel.silence = killAt })
		if got := takes(p.StopWatching); got != lastWatcher+ExitPatience {
			d.t.Errorf("StopWatching took %v", got)
		}
		d.wantFate("meanwhile, the job", a.Sleeper, kill)
		if got := takes(p.Close); got != stopPeriod {
			d.t.Errorf("Close took %v", got)
		}
	})
}

// The bubble fails if a goroutine is left running.
func TestCancel_StopsAllGoroutines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, err := Open(t.TempDir(), nil, realKernel{}, jobs.CgroupsOff, quiet)
		if err != nil {
			t.Fatal(err)
		}
		if p.Cancel(); p.Context().Err() == nil {
			t.Error("the watchers go on")
		}
	})
}

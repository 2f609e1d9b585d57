package fence

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// reserveFor reserves the device x for a time, and reports whether it has got it.
func reserveFor(ctx context.Context, r *Runner, urgent bool, d time.Duration) (used bool, err error) {
	err = r.Reserve(ctx, Plan{Urgent: urgent}, step("x", "fence_x"), func(ctx context.Context) { used = pause(ctx, d) == nil })
	return used, err
}

func TestReserve_WaitEndsWithItsContextAndFreesNothing(t *testing.T) {
	for _, urgent := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			r, began := &Runner{}, time.Now()
			var wg sync.WaitGroup
			defer wg.Wait()
			wg.Go(func() { _, _ = reserveFor(t.Context(), r, urgent, time.Minute) })
			synctest.Wait()
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if used, err := reserveFor(ctx, r, urgent, 0); used || !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("urgent %v: used while it is reserved: %v, %v", urgent, used, err)
			}
			if used, err := reserveFor(t.Context(), r, urgent, 0); !used || err != nil || time.Since(began) != time.Minute {
				t.Errorf("urgent %v: used after %v: %v, %v", urgent, time.Since(began), used, err)
			}
		})
	}
}

func TestReserve_WaitForARehearsalEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &Runner{}
		go func() { _ = r.whenIdle(t.Context(), "device x", func(ctx context.Context) { <-ctx.Done() }) }()
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if used, err := reserveFor(ctx, r, false, 0); used || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("used during a rehearsal: %v, %v", used, err)
		}
	})
}

func TestReserve_UrgentDelaysNoFenceThatWaitsBehindIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, began := &Runner{}, time.Now()
		var wg sync.WaitGroup
		defer wg.Wait()
		wg.Go(func() { _ = r.asFence(t.Context(), "device x", func(context.Context) { time.Sleep(time.Second) }) })
		synctest.Wait()
		wg.Go(func() { _, _ = reserveFor(t.Context(), r, true, time.Minute) })
		synctest.Wait()
		if err := r.asFence(t.Context(), "device x", func(context.Context) {}); err != nil || time.Since(began) != time.Second {
			t.Errorf("the fence has waited for %v: %v", time.Since(began), err)
		}
	})
}

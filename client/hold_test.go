package client

import (
	"context"
	"errors"
	"testing"
	"time"
)

// TestMinHold_WithoutDaemon: RunLocked itself keeps the lock, counted from the start of the job.
func TestMinHold_WithoutDaemon(t *testing.T) {
	for name, c := range map[string]struct {
		job  func(ctx context.Context, cancel func()) error
		want time.Duration
	}{
		"short job": {func(context.Context, func()) error { time.Sleep(time.Second); return nil }, time.Minute},
		"long job":  {func(context.Context, func()) error { time.Sleep(2 * time.Minute); return nil }, 2 * time.Minute},
		"unlocked":  {func(ctx context.Context, _ func()) error { return LockFrom(ctx).Unlock() }, 0},
		"cancelled": {func(_ context.Context, cancel func()) error { time.AfterFunc(time.Second, cancel); return nil }, time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 1, func(t *testing.T, cluster *fakeCluster) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				var began time.Time
				err := runOn(ctx, cluster, "n1", func(ctx context.Context) error {
					began = time.Now()
					return c.job(ctx, cancel)
				}, WithMinHold(time.Minute))
				if held := time.Since(began).Round(time.Second); err != nil || held != c.want || cluster.left() != 0 {
					t.Errorf("held for %v, want %v; %d locks are left: %v", held, c.want, cluster.left(), err)
				}
			})
		})
	}
}

// TestRunLocked_ServersGoWhileItWaits: at the end of the wait it is unknown whether others still hold the lock.
func TestRunLocked_ServersGoWhileItWaits(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		finish := holding(t, c, "n1")
		never := func(context.Context) error { return errors.New("two jobs run") }
		if err := runOn(t.Context(), c, "n2", never, WithWait(2*time.Second)); !errors.Is(err, ErrTimedOut) || errors.Is(err, ErrUnavailable) {
			t.Errorf("with servers: %v", err)
		}
		time.AfterFunc(time.Second, func() { c.with(func(f *faults) { f.deaf = true }) })
		wantErr(t, runOn(t.Context(), c, "n2", never, WithWait(2*time.Second)), ErrUnavailable)
		c.with(func(f *faults) { f.deaf = false })
		_ = finish()
	})
}

package client

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// runOn runs a job under the lock "backup" from a node.
func runOn(ctx context.Context, c *fakeCluster, node string, job func(context.Context) error, options ...RunOption) error {
	return RunLocked(ctx, "backup", job, append([]RunOption{WithConfig(c.config(node))}, options...)...)
}

// holding starts a job that runs until the returned function is called, which returns its error.
func holding(t *testing.T, c *fakeCluster, node string) (finish func() error) {
	t.Helper()
	release, ended := make(chan struct{}), make(chan error, 1)
	go func() {
		ended <- runOn(t.Context(), c, node, func(context.Context) error {
			<-release
			return nil
		})
	}()
	synctest.Wait()
	return func() error {
		close(release)
		return <-ended
	}
}

func TestRunLocked_OneJobAtATime(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		finish := holding(t, c, "n1")
		never := func(context.Context) error {
			t.Error("two jobs run")
			return nil
		}
		wantErr(t, runOn(t.Context(), c, "n2", never, WithWait(0)), ErrTryFailed)
		wantErr(t, runOn(t.Context(), c, "n2", never, WithWait(time.Minute)), ErrTimedOut)
		ran := make(chan uint64, 1)
		go func() {
			ran <- 0
			_ = runOn(t.Context(), c, "n2", func(ctx context.Context) error {
				ran <- LockFrom(ctx).Token()
				return nil
			})
		}()
		<-ran
		pending(t, ran)
		if err := finish(); err != nil {
			t.Error(err)
		}
		if token := <-ran; token == 0 {
			t.Error("no token")
		}
		synctest.Wait()
		if c.left() != 0 || c.logouts != 4 {
			t.Errorf("%d locks are left, %d logouts", c.left(), c.logouts)
		}
	})
}

// TestRunLocked_CtrlC: a job whose context ends is followed by a logout that succeeds.
func TestRunLocked_CtrlC(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		ctx, cancel := context.WithCancel(t.Context())
		err := runOn(ctx, c, "n1", func(ctx context.Context) error {
			cancel()
			<-ctx.Done()
			return ctx.Err()
		})
		if !errors.Is(err, context.Canceled) || c.logouts != 1 || c.left() != 0 {
			t.Errorf("%v, %d logouts, %d locks", err, c.logouts, c.left())
		}
	})
}

func TestRunLocked_LockInDoubt(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		err := runOn(t.Context(), c, "n1", func(ctx context.Context) error {
			c.with(func(f *faults) { f.mute = true })
			<-ctx.Done()
			return context.Cause(ctx)
		})
		wantErr(t, err, ErrLost)
	})
}

func TestRunLocked_WithinItself(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		err := runOn(t.Context(), c, "n1", func(ctx context.Context) error {
			return runOn(ctx, c, "n1", func(context.Context) error { return nil })
		})
		wantErr(t, err, ErrDeadlock)
	})
}

func TestRunLocked_Panic(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		func() {
			defer func() { _ = recover() }()
			_ = runOn(t.Context(), c, "n1", func(context.Context) error { panic("nil pointer") })
		}()
		if c.logouts != 1 || c.left() != 0 {
			t.Errorf("%d logouts, %d locks", c.logouts, c.left())
		}
	})
}

// TestRunLocked_SessionEndsWhileItWaits: the job runs once, in the next session.
func TestRunLocked_SessionEndsWhileItWaits(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		finish := holding(t, c, "n1")
		ran := make(chan int, 2)
		go func() {
			_ = runOn(t.Context(), c, "n2", func(context.Context) error {
				ran <- 1
				return nil
			})
		}()
		synctest.Wait()
		c.expireNode("n2")
		c.fence("n2")
		time.Sleep(5 * time.Second)
		pending(t, ran)
		_ = finish()
		<-ran
		pending(t, ran)
	})
}

func TestJobs_UnknownLeaseIsTheShortest(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		for given, want := range map[time.Duration]time.Duration{0: c.expiry, time.Hour: time.Hour} {
			_, err := dialNode(t, c, "first"+given.String()).Join(t.Context(), "leased", JoinOptions{Policy: PolicyLease, Lease: time.Hour})
			wantErr(t, err, nil)
			ls, err := dialNode(t, c, "second"+given.String()).Join(t.Context(), "leased", JoinOptions{Policy: PolicyLease, Lease: given})
			wantErr(t, err, nil)
			wantEqual(t, "lease", ls.core.Lease(), want)
		}
	})
}

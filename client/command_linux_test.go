package client

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client/internal/live"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

func TestCommand_IsProtectedOrRejected(t *testing.T) {
	path := noProgram(t)
	want := func(ctx context.Context, t *testing.T, rejection error) {
		t.Helper()
		cmd := Command(ctx, "true")
		wantErr(t, cmd.Run(), rejection)
		wantEqual(t, "started", cmd.Process != nil, rejection == nil)
		wantErr(t, Exec(ctx, path), cmp.Or[error](rejection, syscall.ENOEXEC))
	}
	withJobDaemon(t, func(t *testing.T, d *jobDaemon) {
		wantErr(t, d.run(t.Context(), "a", func(ctx context.Context) error {
			want(LockFrom(ctx).Context(), t, ErrInvalid)
			want(context.Background(), t, ErrInvalid)
			want(ctx, t, nil)
			wantErr(t, LockFrom(ctx).Unlock(), nil)
			want(context.WithoutCancel(ctx), t, ErrNotHeld)
			return nil
		}), nil)
	})
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		wantErr(t, runOn(t.Context(), c, "n1", func(ctx context.Context) error {
			want(ctx, t, ErrInvalid)
			return nil
		}), nil)
	})
}

// A context that outlives the lock stands for one whose end a stopped process has not noticed yet.
func TestCommand_DoesNotStartInDoubt(t *testing.T) {
	withJobDaemon(t, func(t *testing.T, d *jobDaemon) {
		var sinceBoot atomic.Int64
		sinceBoot.Store(int64(time.Minute))
		d.config.SinceBoot = func() time.Duration { return time.Duration(sinceBoot.Load()) }
		wantErr(t, d.run(t.Context(), "a", func(ctx context.Context) error {
			ctx = context.WithoutCancel(ctx)
			sinceBoot.Store(int64(time.Hour))
			time.Sleep(10 * time.Second)
			wantErr(t, Command(ctx, "true").Run(), ErrLost)
			proof, err := live.NewProofWriter(d.dir, 1, d.config.SinceBoot)
			wantErr(t, err, nil)
			wantErr(t, errors.Join(proof.Write(0, 5*time.Second), proof.Close()), nil)
			time.Sleep(time.Second)
			wantErr(t, Command(ctx, "true").Run(), nil)
			d.cluster.cut(ErrNodeExpired)
			synctest.Wait()
			wantErr(t, Command(ctx, "true").Run(), ErrNodeExpired)
			return nil
		}), ErrNodeExpired)
	})
}

func TestWithMaxTime_ZeroIsNoLimit(t *testing.T) {
	for limit, want := range map[time.Duration]int64{0: 0, time.Second: 1000} {
		withJobDaemon(t, func(t *testing.T, d *jobDaemon) {
			d.onAdd = func(req *gulmv1.AddJobRequest) error {
				wantEqual(t, "milliseconds", req.GetMaxTimeMs(), want)
				return nil
			}
			wantErr(t, d.run(t.Context(), "a", func(ctx context.Context) error { return Command(ctx, "true").Run() }, WithMaxTime(limit)), nil)
		})
	}
}

func withLease(lease time.Duration) RunOption {
	return WithLockspace("leased", JoinOptions{Policy: PolicyLease, Lease: lease})
}

func TestRun_LeasedFunctionIsAJobBeforeItBegins(t *testing.T) {
	errDone := errors.New("done")
	lead := func(ctx context.Context, name string, f func(context.Context) error, options ...RunOption) error {
		return Lead(ctx, name, func(ctx context.Context, _ uint64) error { return f(ctx) }, options...)
	}
	for _, x := range []struct {
		run       func(context.Context, string, func(context.Context) error, ...RunOption) error
		lease     time.Duration
		unguarded bool
		err       error
	}{
		{RunLocked, 0, true, errDone},
		{RunLocked, time.Minute, false, errDone},
		{RunLocked, time.Minute, true, gulmerr.ErrVersion},
		{lead, time.Minute, false, errDone},
		{lead, time.Minute, true, gulmerr.ErrVersion},
	} {
		withJobDaemon(t, func(t *testing.T, d *jobDaemon) {
			var guarded time.Duration
			d.unguarded, d.onAdd = x.unguarded, func(req *gulmv1.AddJobRequest) error {
				wantEqual(t, "for a function", req.GetFunction(), true)
				guarded = time.Duration(req.GetLeaseMs()) * time.Millisecond
				return nil
			}
			options := []RunOption{WithConfig(d.config)}
			if x.lease != 0 {
				options = append(options, withLease(x.lease))
			}
			wantErr(t, x.run(t.Context(), "a", func(context.Context) error {
				wantEqual(t, "lease that is guarded", guarded, x.lease)
				return errDone
			}, options...), x.err)
			wantEqual(t, "locks left", d.cluster.left(), 0)
		})
	}
}

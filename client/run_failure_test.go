package client

import (
	"context"
	"errors"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client/joblock"
)

// withGrantedRun takes the lock of RunLocked, and leaves the start of the job to the test.
func withGrantedRun(t *testing.T, test func(t *testing.T, c *fakeCluster, n *Node, start func(ctx context.Context) error)) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		l := mustLock(t, joinSpace(t, dialNode(t, c, "n1")), "a", EX)
		test(t, c, l.Lockspace().node, func(ctx context.Context) error {
			admitted, err := (&run{Terms: joblock.Terms{Wait: -1}}).admit(ctx, l)
			if err != nil {
				return err
			}
			return errors.Join(admitted.held.Err(), l.Valid())
		})
	})
}

func TestRunLocked_JobStartsAfterTheDoubt(t *testing.T) {
	withGrantedRun(t, func(t *testing.T, c *fakeCluster, n *Node, start func(context.Context) error) {
		c.with(func(f *faults) { f.mute = true })
		regain := loseLocks(t, n)
		wantOnlyAfter(t, later(func() error { return start(t.Context()) }), regain)
	})
}

func TestRunLocked_JobDoesNotStartAfterTheSession(t *testing.T) {
	withGrantedRun(t, func(t *testing.T, c *fakeCluster, _ *Node, start func(context.Context) error) {
		c.cut(ErrNodeExpired)
		synctest.Wait()
		wantErr(t, start(t.Context()), ErrNodeExpired)
	})
}

// The flag is what makes the servers return an inherited lock to the node.
func TestRunLocked_FailureBeforeTheJobLeavesAnInheritedLock(t *testing.T) {
	withScript(t, func(t *testing.T, s *script) {
		l := s.hold(EX)
		loseLocks(t, s.ls.node)
		_, err := (&run{Terms: joblock.Terms{Wait: -1}}).admit(shortly(t, time.Second), l)
		wantErr(t, err, ErrLost)
		n := s.ls.node
		n.core.Mu.Lock()
		defer n.core.Mu.Unlock()
		wantEqual(t, "flags of the unlock", Flag(n.core.Pipe.Pending()[len(n.core.Pipe.Pending())-1].Msg.GetFlags()), AdoptOrphan)
	})
}

// outcomeOf calls f in a goroutine of its own, and returns the value of its panic.
func outcomeOf(f func()) any {
	outcome := make(chan any)
	go func() {
		defer func() { outcome <- recover() }()
		f()
	}()
	return <-outcome
}

func TestCrash_LogsOutOnlyWithReleaseLocks(t *testing.T) {
	inJob := func(end func()) func(*testing.T, Config) {
		return func(t *testing.T, cfg Config) {
			_ = Lead(t.Context(), "a", func(context.Context, uint64) error { end(); return errBroken }, WithConfig(cfg))
		}
	}
	beforeLogout := func(end func()) func(*testing.T, Config) {
		return func(t *testing.T, cfg Config) {
			n, err := Dial(t.Context(), cfg)
			wantErr(t, err, nil)
			defer n.Logout(t.Context()) //nolint:errcheck // only a call that is deferred itself sees the panic
			mustLock(t, joinSpace(t, n), "a", EX)
			end()
		}
	}
	crash := func() { panic(errBroken) }
	for name, test := range map[string]struct {
		work    func(*testing.T, Config)
		outcome any
		crashes bool
	}{
		"job panics":    {inJob(crash), errBroken, true},
		"job exits":     {inJob(runtime.Goexit), nil, true},
		"job fails":     {inJob(func() {}), nil, false},
		"caller panics": {beforeLogout(crash), errBroken, true},
		"caller ends":   {beforeLogout(func() {}), nil, false},
		"caller recovers and logs out": {func(t *testing.T, cfg Config) {
			n, err := Dial(t.Context(), cfg)
			wantErr(t, err, nil)
			defer func() {
				_ = recover()
				wantErr(t, n.Logout(t.Context()), nil)
			}()
			crash()
		}, nil, false},
	} {
		t.Run(name, func(t *testing.T) {
			for _, onEnd := range []ProgramEnd{ReleaseLocks, FenceNode} {
				bubble(t, 1, func(t *testing.T, c *fakeCluster) {
					cfg := c.config("n1")
					cfg.OnEnd = onEnd
					wantEqual(t, "panic", outcomeOf(func() { test.work(t, cfg) }), test.outcome)
					synctest.Wait()
					stays := test.crashes && onEnd != ReleaseLocks
					wantEqual(t, "logged out", c.logouts == 1, !stays)
					wantEqual(t, "lock stays", c.left() == 1, stays)
				})
			}
		})
	}
}

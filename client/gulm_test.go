package client

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"lock_gulmd/client/internal/locks"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// TestGulmState_Flags: GULM's flags become those of new locks and of conversions.
func TestGulmState_Flags(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		g := joinSpace(t, dialNode(t, c, "n1")).Gulm()
		for _, test := range []struct {
			state         Mode
			flags         GulmFlag
			lock, convert Flag
		}{
			{PR, 0, 0, DemoteOnDeadlock},
			{PR, GulmTry | GulmDoCB, Flag(locks.NoQueue) | NotifyHolders, Flag(locks.NoQueue) | NotifyHolders},
			{PR, GulmAny, OrDeferred, OrDeferred | DemoteOnDeadlock},
			{CW, GulmAny, OrShared, OrShared | DemoteOnDeadlock},
			{EX, GulmAny, 0, DemoteOnDeadlock},
			{CW, GulmNoExp | GulmPriority, DuringRecovery | AtHead | AnyOrder, DuringRecovery | AtHead | AnyOrder | DemoteOnDeadlock},
			{PR, GulmNoCallBacks, NoBlocking, DemoteOnDeadlock},
		} {
			for op, want := range map[gulmv1.Op]Flag{gulmv1.Op_OP_LOCK: test.lock, gulmv1.Op_OP_CONVERT: test.convert} {
				l, err := g.State(t.Context(), "k", 5, PR, GulmTry)
				if err == nil && op == gulmv1.Op_OP_LOCK {
					err = l.Unlock()
				}
				if err == nil {
					l, err = g.State(t.Context(), "k", 5, test.state, test.flags)
				}
				if err != nil {
					t.Fatal(err)
				}
				req := lastRequest(c, op)
				if Flag(req.GetFlags()) != want|NoVictim|Value || req.GetOwner() != 5 || Mode(req.GetMode()) != test.state {
					t.Errorf("%v with flags %#x: the servers got %v", test.state, test.flags, req)
				}
				if err := l.Unlock(); err != nil {
					t.Fatal(err)
				}
			}
		}
		_, err := g.State(t.Context(), "k", 5, NL)
		wantErr(t, err, ErrInvalid)
	})
}

// TestGulm_BusyHolder: while a holder's first request waits, its other calls are refused; when
// it is given up, the holder has nothing and may ask again.
func TestGulm_BusyHolder(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		held := mustLock(t, joinSpace(t, dialNode(t, c, "n1")), "k", EX)
		g := joinSpace(t, dialNode(t, c, "n2")).Gulm()
		ctx, cancel := context.WithCancel(t.Context())
		first := later(func() error { _, err := g.State(ctx, "k", 1, PR); return err })
		wantErr(t, g.Unlock("k", 1, nil), ErrBusy)
		_, err := g.State(t.Context(), "k", 1, EX)
		wantErr(t, err, ErrBusy)
		wantErr(t, g.Unlock("k", 2, nil), ErrNotHeld)

		c.with(func(f *faults) { f.holdReplies = true })
		cancel()
		wantErr(t, <-first, context.Canceled)
		wantErr(t, g.Unlock("k", 1, nil), ErrNotHeld)
		second := later(func() error { _, err := g.State(t.Context(), "k", 1, PR); return err })
		pending(t, second)                         // until the servers have withdrawn the first one
		wantErr(t, g.Unlock("k", 1, nil), ErrBusy) // requested again, not gone
		c.with(func(f *faults) { f.holdReplies = false })
		if err := held.Unlock(); err != nil {
			t.Fatal(err)
		}
		if err := <-second; err != nil {
			t.Fatal(err)
		}
		if err := g.Unlock("k", 1, nil); err != nil {
			t.Fatal(err)
		}
		wantNothing(t, c, g.space, 0)
	})
}

// TestGulmUnlock_BeforeTheRequestIsSent: State waits for room among the session's requests. Unlock
// says so; it does not say that the holder has nothing, and then it gets a lock.
func TestGulmUnlock_BeforeTheRequestIsSent(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		c.limitInFlight(1)
		g := joinSpace(t, dialNode(t, c, "n1")).Gulm()
		c.with(func(f *faults) { f.holdReplies = true })
		other := later(func() error { _, err := g.State(t.Context(), "other", 1, EX); return err })
		synctest.Wait()
		waits := later(func() error { _, err := g.State(t.Context(), "k", 1, EX); return err })
		pending(t, waits)
		wantErr(t, g.Unlock("k", 1, nil), ErrBusy)
		wantErr(t, g.Sync(t.Context(), "k", 1, nil), ErrBusy)

		c.with(func(f *faults) { f.holdReplies = false })
		if err := errors.Join(<-other, <-waits); err != nil {
			t.Fatal(err)
		}
		if err := g.Unlock("k", 1, nil); err != nil {
			t.Fatal(err)
		}
	})
}

// TestGulm_WritesValueWhenItLeavesExclusive, and only while the node holds the block.
func TestGulm_WritesValueWhenItLeavesExclusive(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		g := joinSpace(t, dialNode(t, c, "n1")).Gulm()
		state := func(state Mode) *gulmv1.Request {
			t.Helper()
			l, err := g.State(t.Context(), "k", 1, state)
			if err != nil {
				t.Fatal(err)
			}
			l.SetValue([]byte("new"))
			return lastRequest(c, gulmv1.Op_OP_CONVERT)
		}
		sends := func(req *gulmv1.Request, want string) {
			t.Helper()
			if writes := req.GetFlags()&uint32(Value) != 0; writes != (want != "") || writes && string(req.GetValue()) != want {
				t.Fatalf("the servers got %v, want value %q", req, want)
			}
		}

		// Without a hold the value is not written, neither now nor later.
		state(EX)
		for range 2 {
			for _, mode := range []Mode{EX, CW} {
				if _, err := g.State(t.Context(), "k", 1, mode); err != nil {
					t.Fatal(err)
				}
			}
			sends(lastRequest(c, gulmv1.Op_OP_CONVERT), "")
			if _, err := g.Hold(t.Context(), "k"); err != nil {
				t.Fatal(err)
			}
		}

		state(EX)
		sends(state(EX), "")
		sends(state(CW), "new")
		state(EX)
		if err := g.Sync(t.Context(), "k", 1, []byte("sync")); err != nil {
			t.Fatal(err)
		}
		sends(lastRequest(c, gulmv1.Op_OP_CONVERT), "sync")
		if err := g.Unlock("k", 1, []byte("last")); err != nil {
			t.Fatal(err)
		}
		sends(lastRequest(c, gulmv1.Op_OP_UNLOCK), "last")

		wantErr(t, g.Sync(t.Context(), "k", 1, nil), ErrNotHeld)
		if err := g.Unhold(t.Context(), "k"); err != nil {
			t.Fatal(err)
		}
		wantErr(t, g.Unhold(t.Context(), "k"), ErrNotHeld)
		wantNothing(t, c, g.space, 0)
	})
}

// TestGulm_EveryWayOutOfExclusiveWritesValue: with State, Unlock, and the methods of the lock.
func TestGulm_EveryWayOutOfExclusiveWritesValue(t *testing.T) {
	for name, test := range map[string]struct {
		leave func(g *Gulm, l *Lock) error
		op    gulmv1.Op
	}{
		"State":        {func(g *Gulm, _ *Lock) error { _, err := g.State(context.Background(), "k", 1, PR); return err }, gulmv1.Op_OP_CONVERT},
		"Unlock":       {func(g *Gulm, _ *Lock) error { return g.Unlock("k", 1, nil) }, gulmv1.Op_OP_UNLOCK},
		"Lock.Convert": {func(_ *Gulm, l *Lock) error { return l.Convert(context.Background(), PR) }, gulmv1.Op_OP_CONVERT},
		"Lock.Unlock":  {func(_ *Gulm, l *Lock) error { return l.Unlock() }, gulmv1.Op_OP_UNLOCK},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 1, func(t *testing.T, c *fakeCluster) {
				g := joinSpace(t, dialNode(t, c, "n1")).Gulm()
				if _, err := g.Hold(t.Context(), "k"); err != nil {
					t.Fatal(err)
				}
				l, err := g.State(t.Context(), "k", 1, EX)
				if err != nil {
					t.Fatal(err)
				}
				l.SetValue([]byte("new"))
				if err := test.leave(g, l); err != nil {
					t.Fatal(err)
				}
				if req := lastRequest(c, test.op); string(req.GetValue()) != "new" || Flag(req.GetFlags())&Value == 0 {
					t.Fatalf("the servers got %v", req)
				}
			})
		})
	}
}

// TestGulmState_ReadsValueAfterAbandonedConversion: the holder leaves EX with a call that it gives
// up, and asks for EX again. Others may have written the value block in between.
func TestGulmState_ReadsValueAfterAbandonedConversion(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		g := joinSpace(t, dialNode(t, c, "n1")).Gulm()
		if _, err := g.State(t.Context(), "k", 1, EX); err != nil {
			t.Fatal(err)
		}
		c.with(func(f *faults) { f.holdReplies = true })
		ctx, cancel := context.WithCancel(t.Context())
		leave := later(func() error { _, err := g.State(ctx, "k", 1, PR); return err })
		cancel()
		wantErr(t, <-leave, context.Canceled)
		again := later(func() error { _, err := g.State(t.Context(), "k", 1, EX); return err })

		c.with(func(f *faults) { f.holdReplies = false })
		if err := <-again; err != nil {
			t.Fatal(err)
		}
		if req := lastRequest(c, gulmv1.Op_OP_CONVERT); Mode(req.GetMode()) != EX || Flag(req.GetFlags())&Value == 0 {
			t.Fatalf("the servers got %v", req)
		}
	})
}

// TestGulmWithdraw_EndsMatchingLocks: locks, and calls that wait for one, end if the mask
// matches; others stay.
func TestGulmWithdraw_EndsMatchingLocks(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		mustLock(t, joinSpace(t, dialNode(t, c, "n1")), "fs1 b", EX)
		ls := joinSpace(t, dialNode(t, c, "n2"))
		gone, stays := mustLock(t, ls, "fs1 a", EX), mustLock(t, ls, "fs2 a", EX)
		ctx := gone.Context()
		set := setLater(t.Context(), ls, setOf(EX, "fs1 c", "fs1 b", "fs0"))
		pending(t, set)
		_, err := ls.Gulm().Withdraw(t.Context(), []byte("fs1"))
		wantErr(t, err, nil)
		wantErr(t, context.Cause(ctx), ErrUnlocked)
		wantErr(t, gone.Valid(), ErrNotHeld)
		wantErr(t, (<-set).err, ErrUnlocked)
		if err := stays.Valid(); err != nil {
			t.Fatal(err)
		}
	})
}

// TestGulmWithdraw_SendsWhatItEnds: the servers learn of the withdrawal although the caller does
// not wait, and a refused one ends nothing.
func TestGulmWithdraw_SendsWhatItEnds(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		ls := joinSpace(t, dialNode(t, c, "n1"))
		l := mustLock(t, ls, "a", EX)
		ls.node.core.Mu.Lock()
		ls.mount = &Mount{}
		ls.node.core.Mu.Unlock()
		_, err := ls.Gulm().Withdraw(t.Context(), []byte("a"))
		wantErr(t, err, ErrInUse)
		if err := l.Valid(); err != nil {
			t.Fatal(err)
		}

		ls.node.core.Mu.Lock()
		ls.mount = nil
		ls.node.core.Mu.Unlock()
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := ls.Gulm().Withdraw(ended, []byte("a")); err == nil {
			t.Fatal("withdrawn without an answer")
		}
		wantErr(t, l.Valid(), ErrNotHeld)
		if req := lastRequest(c, gulmv1.Op_OP_WITHDRAW); string(req.GetName()) != "a" {
			t.Fatalf("the servers got %v", req)
		}
	})
}

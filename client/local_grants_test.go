package client

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func joinCached(t *testing.T, c *fakeCluster, cache *Cache) *Lockspace {
	t.Helper()
	ls, err := dialNode(t, c, "n1").Join(t.Context(), "gfs01", JoinOptions{Cache: cache})
	wantErr(t, err, nil)
	return ls
}

// withCacheScript is withScript for a lockspace with a cache.
func withCacheScript(t *testing.T, test func(t *testing.T, s *script)) {
	t.Helper()
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		s := &script{t: t, ls: joinCached(t, c, &Cache{})}
		c.with(func(f *faults) { f.deaf, f.mute = true, true })
		test(t, s)
	})
}

func (s *script) tryRange(r Range) <-chan error {
	defer synctest.Wait()
	return later(func() error { _, err := s.ls.TryRangeLock(s.t.Context(), "f", r); return err })
}

// withDelegatedFile gets the file f with requests 2 and 3. Owner 1 writes its first byte.
func withDelegatedFile(t *testing.T, test func(t *testing.T, s *script)) {
	t.Helper()
	withCacheScript(t, func(t *testing.T, s *script) {
		granted := s.tryRange(Range{Owner: 1, Kind: RangeWrite})
		s.accept("replies {seq: 2 outcome: OUTCOME_GRANTED mode: MODE_EX token: 1}")
		s.accept("replies {seq: 3 outcome: OUTCOME_GRANTED number: 257}")
		wantErr(t, <-granted, nil)
		test(t, s)
	})
}

func TestDelegation_RangesWaitForItsResult(t *testing.T) {
	withCacheScript(t, func(_ *testing.T, s *script) {
		s.tryRange(Range{Owner: 1, Kind: RangeRead})
		s.tryRange(Range{Owner: 2, Kind: RangeRead})
		s.wantSent("LOCK EX")
		s.accept("replies {seq: 2 outcome: OUTCOME_GRANTED mode: MODE_EX token: 1}")
		s.accept(`replies {seq: 3 reason: "TRY_FAILED"}`) // the servers have a range of the file
		s.wantSent("UNLOCK, RANGE_LOCK PR, RANGE_LOCK PR")
	})
}

func TestDelegation_LocalRangesExclude(t *testing.T) {
	withDelegatedFile(t, func(t *testing.T, s *script) {
		wantEqual(t, "granted beside a writer", Internal().Kernel(s.ls).RangeLockLocal("f", Range{Owner: 2, Kind: RangeRead}), false)
		waiter := later(func() error { _, err := s.ls.RangeLock(t.Context(), "f", Range{Owner: 2, Kind: RangeRead}); return err })
		pending(t, waiter)
		wantEqual(t, "free byte granted", Internal().Kernel(s.ls).RangeLockLocal("f", Range{Owner: 3, Start: 1, End: 1, Kind: RangeRead}), true)
		wantOnlyAfter(t, waiter, func() { Internal().Kernel(s.ls).RangeUnlockLocal("f", Range{Owner: 1}) })
	})
}

func TestDelegation_EndsOnlyWhenTheServersHaveItsRanges(t *testing.T) {
	for reply, next := range map[string]string{"outcome: OUTCOME_GRANTED": "UNLOCK", `reason: "LIMIT"`: ""} {
		withDelegatedFile(t, func(t *testing.T, s *script) {
			s.ls.node.core.Mu.Lock()
			s.ls.ranges.GiveBack(true)
			s.ls.node.core.Mu.Unlock()
			s.wantSent("RANGE_LOCK EX")
			wantEqual(t, "still served", Internal().Kernel(s.ls).RangeLockLocal("f", Range{Owner: 2, Kind: RangeRead}), false)
			s.accept("replies {seq: 4 " + reply + "}")
			s.wantSent(next)
		})
	}
}

// ReleaseEarlier needs the servers to have all ranges of the process before.
func TestDelegation_NoneAfterATakeover(t *testing.T) {
	for firstLock, want := range []string{"LOCK EX", "RANGE_LOCK PR"} {
		bubble(t, 1, func(t *testing.T, c *fakeCluster) {
			n := dialNode(t, c, "n1")
			synctest.Wait()
			n.core.Numbers.First = uint64(firstLock)
			ls, err := n.Join(t.Context(), "gfs01", JoinOptions{Cache: &Cache{}})
			wantErr(t, err, nil)
			c.with(func(f *faults) { f.deaf = true })
			s := &script{t: t, ls: ls}
			s.tryRange(Range{Owner: 1, Kind: RangeRead})
			s.wantSent(want)
		})
	}
}

func TestCache_GivesOnlyWhatItHas(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		ls := joinCached(t, c, &Cache{})
		wantErr(t, mustLock(t, ls, "a", PR).Unlock(), nil)
		writer := mustLock(t, ls, "a", EX)
		wantErr(t, writer.Unlock(), nil)
		next := mustLock(t, ls, "a", EX)
		wantEqual(t, "reused", next.Reused(), true)
		_, err := ls.TryLock(t.Context(), "a", EX)
		wantErr(t, err, ErrTryFailed)
		wantErr(t, writer.Convert(t.Context(), NL), ErrNotHeld)
		wantErr(t, writer.Unlock(), ErrNotHeld)

		next = mustLock(t, ls, "b", EX) // after the try, "a" goes to no further caller
		waiter := lockLater(t, ls, "b", EX)
		wantErr(t, next.Convert(t.Context(), PR), nil)
		wantErr(t, next.Unlock(), nil)
		wantEqual(t, "mode after a weakened lock", (<-waiter).Mode(), EX)
		_, err = joinSpace(t, dialNode(t, c, "n2")).TryLock(t.Context(), "b", PR)
		wantErr(t, err, ErrTryFailed)
	})
}

func TestPlaces_OnlyForTheSameMode(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		ls := joinSpace(t, dialNode(t, c, "n1"))
		holder, ctx := mustLock(t, ls, "a", EX), shortly(t, time.Millisecond)
		reader := later(func() error { _, err := ls.Lock(ctx, "a", PR); return err })
		pending(t, reader)
		writer := lockLater(t, ls, "a", EX)
		wantErr(t, <-reader, context.DeadlineExceeded)
		wantErr(t, holder.Unlock(), nil)
		wantEqual(t, "mode", (<-writer).Mode(), EX)
	})
}

func TestCache_ReturnWaitsForGiveBackAndKeepsTheCallersMode(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		written, write := context.WithCancel(t.Context())
		defer write()
		s := &script{t: t, ls: joinCached(t, c, &Cache{OnGiveBack: func(string, Mode, Mode) { <-written.Done() }})}
		wantErr(t, mustLock(t, s.ls, "a", EX).Unlock(), nil)
		mustLock(t, s.ls, "a", PR)
		c.with(func(f *faults) { f.deaf = true })
		s.ls.node.locks.GiveCacheBack()
		s.wantSent("")
		write()
		s.wantSent("CONVERT PR")
	})
}

package fcntl

import (
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/proto/ranges"
	"lock_gulmd/server/gulmtest"
)

func byteAt(at uint64, mode ranges.Mode) ranges.Span { return ranges.NewSpan(at, at, mode) }

func (p *process) wantStillWaiting(t *testing.T, c *call) {
	t.Helper()
	if time.Sleep(time.Second); p.hasEnded(c) {
		t.Fatal("a wait has ended while another owner holds a part of its range")
	}
}

func TestExclusion_EveryMissingPartIsTaken(t *testing.T) {
	inCluster(t, []string{"n1"}, func(t *testing.T, _ *gulmtest.Cluster, m []*testMachine) {
		a, b, all := m[0].process(100), m[0].process(101), ranges.NewSpan(0, 9, ranges.Read)
		a.want(t, 7, byteAt(4, ranges.Write), granted)
		b.want(t, 7, byteAt(8, ranges.Write), granted)
		a.want(t, 7, all, tryAgain)
		wait := a.beginWait(7, all)
		a.wantStillWaiting(t, wait)

		// The byte that it held when the wait began changes hands.
		a.want(t, 7, byteAt(4, ranges.Nothing), granted)
		b.want(t, 7, byteAt(4, ranges.Write), granted)
		b.want(t, 7, byteAt(8, ranges.Nothing), granted)
		a.wantStillWaiting(t, wait)
		b.close(7)
		a.wantResult(t, wait, granted)
	})
}

func TestExclusion_OwnersOfOneProcess(t *testing.T) {
	inCluster(t, []string{"n1"}, func(t *testing.T, _ *gulmtest.Cluster, m []*testMachine) {
		a, b := m[0].process(100), m[0].process(100)
		b.owner++
		a.want(t, 7, byteAt(0, ranges.Write), granted)
		b.want(t, 7, byteAt(0, ranges.Write), tryAgain)
	})
}

// The lock servers learn the ranges of a delegated file one by one from the next process.
func TestExclusion_WhileTheNextDaemonTellsItsRanges(t *testing.T) {
	inCluster(t, []string{"n1", "n2"}, func(t *testing.T, _ *gulmtest.Cluster, m []*testMachine) {
		holder, near, far := m[0].process(100), m[0].process(101), m[1].process(100)
		for at := range uint64(10) {
			holder.want(t, 7, byteAt(2*at, ranges.Write), granted)
		}
		m[0].life.limit(0)
		<-m[0].ended
		nearWait, farWait := near.beginWait(7, byteAt(16, ranges.Write)), far.beginWait(7, byteAt(18, ranges.Write))
		m[0].start()
		near.wantStillWaiting(t, nearWait)
		far.wantStillWaiting(t, farWait)
		holder.close(7)
		near.wantResult(t, nearWait, granted)
		far.wantResult(t, farWait, granted)
	})
}

func TestExclusion_NoLockThatCannotBeRecorded(t *testing.T) {
	inCluster(t, []string{"n1"}, func(t *testing.T, _ *gulmtest.Cluster, m []*testMachine) {
		a, s := m[0].process(100), m[0].server
		a.want(t, 7, byteAt(0, ranges.Write), granted)
		s.step(func() { _ = s.held.close() })
		a.want(t, 7, byteAt(2, ranges.Write), noLock)
		a.want(t, 7, byteAt(0, ranges.Nothing), granted)
	})
}

func TestResultOf(t *testing.T) {
	for err, want := range map[error]int32{nil: granted, client.ErrLost: noLock, client.ErrLimit: noLock, client.ErrNodeExpired: noLock} {
		if got := resultOf(err); got != want {
			t.Errorf("%v: result %d, want %d", err, got, want)
		}
	}
}

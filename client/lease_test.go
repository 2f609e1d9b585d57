package client

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// withLease runs a test with a liveness that is safe, and has no timers.
func withLease(t *testing.T, test func(t *testing.T, l *liveness, events chan Event)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		d, err := deadlinesOf(&gulmv1.LoginReply{HeartbeatRateMs: 2000, ExpiryMs: 6000})
		wantErr(t, err, nil)
		events := make(chan Event, 16)
		l := newLiveness(d, newClock(func() time.Duration { return 0 }), func(e Event) { events <- e })
		l.acknowledge(l.nextBeat())
		wantErr(t, l.check(), nil)
		<-events
		test(t, l, events)
	})
}

func wantEqual[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("%s: %v, want %v", what, got, want)
	}
}

func TestLease_CountsFromTheAcknowledgedBeat(t *testing.T) {
	withLease(t, func(t *testing.T, l *liveness, _ chan Event) {
		var recorded time.Duration
		l.record = func(age time.Duration) { recorded = age }
		time.Sleep(time.Second)
		beat := l.nextBeat()
		time.Sleep(time.Second)
		l.nextBeat()
		l.acknowledge(beat)
		wantEqual(t, "age for local programs", recorded, time.Second)
		time.Sleep(l.Lost - time.Second - 1)
		wantErr(t, l.check(), nil)
		time.Sleep(time.Nanosecond)
		wantErr(t, l.check(), ErrLost)
	})
}

func TestLease_AcknowledgementDoesNotHideALoss(t *testing.T) {
	withLease(t, func(t *testing.T, l *liveness, _ chan Event) {
		_, alive := l.current()
		time.Sleep(l.Lost)
		l.acknowledge(l.nextBeat())
		wantErr(t, context.Cause(alive), ErrLost)
		wantErr(t, l.check(), nil)
	})
}

func TestLease_TimerNoticesSuspendWithinABeat(t *testing.T) {
	withLease(t, func(t *testing.T, l *liveness, events chan Event) {
		go l.run(t.Context())
		pending(t, events)
		l.suspendedSinceBase.Add(int64(time.Hour))
		time.Sleep(l.Beat)
		synctest.Wait()
		wantEqual(t, "events", len(events), 2)
	})
}

func TestLease_JeopardyIsOnTimeAfterALoss(t *testing.T) {
	withLease(t, func(t *testing.T, l *liveness, events chan Event) {
		go l.run(t.Context())
		wantEqual(t, "event", (<-events).Kind, EventJeopardy)
		wantEqual(t, "event", (<-events).Kind, EventLost)
		l.acknowledge(l.nextBeat())
		safe, jeopardy := <-events, <-events
		wantEqual(t, "time until jeopardy", jeopardy.At.Sub(safe.At), l.Jeopardy)
	})
}

func TestLease_FailedProbeStopsBeatsAndFeeds(t *testing.T) {
	withLease(t, func(t *testing.T, l *liveness, _ chan Event) {
		for _, err := range []error{errHangs, nil} {
			l.setProbeError(err)
			wantEqual(t, "sends a heartbeat", l.nextBeat() != 0, err == nil)
			wantEqual(t, "feeds", l.mayFeed(), err == nil)
		}
	})
}

// proofFor makes l that of a local program, and returns the node daemon's side.
func proofFor(t *testing.T, l *liveness) *proofWriter {
	t.Helper()
	dir, sinceBoot := t.TempDir(), func() time.Duration { return time.Hour + time.Since(l.base) }
	w, err := newProofWriter(dir, 1, sinceBoot)
	wantErr(t, err, nil)
	l.proof, err = newProofReader(filepath.Join(dir, "socket"), 1, sinceBoot)
	wantErr(t, err, nil)
	t.Cleanup(func() { wantErr(t, errors.Join(w.file.Close(), l.proof.file.Close()), nil) })
	return w
}

func TestLease_NothingRevivesAnEndedSession(t *testing.T) {
	withLease(t, func(t *testing.T, l *liveness, _ chan Event) {
		beat := l.nextBeat()
		l.end(StateExpired, ErrNodeExpired)
		time.Sleep(time.Millisecond)
		wantErr(t, proofFor(t, l).write(0), nil)
		l.acknowledge(beat)
		l.setProbeError(nil)
		wantErr(t, l.check(), ErrNodeExpired)
	})
}

func TestProof_CountsOnlyIfSound(t *testing.T) {
	for name, write := range map[string]func(w proofWriter) error{
		"old":             func(w proofWriter) error { return w.write(5 * time.Second) },
		"from the future": func(w proofWriter) error { return w.write(-time.Second) },
		"another session": func(w proofWriter) error { w.session++; return w.write(0) },
		"torn": func(w proofWriter) error {
			b := proof{w.session, w.sinceBoot()}.encode()
			b[pairBytes-1]++
			_, err := w.file.WriteAt(b, 0)
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			withLease(t, func(t *testing.T, l *liveness, _ chan Event) {
				w := proofFor(t, l)
				time.Sleep(time.Minute)
				wantErr(t, write(*w), nil)
				wantErr(t, l.check(), ErrLost)
				wantErr(t, w.write(time.Second), nil)
				wantErr(t, l.check(), nil)
				time.Sleep(l.Lost - time.Second)
				wantErr(t, l.check(), ErrLost)
			})
		})
	}
}

func TestClock_NeverGoesBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var asleep time.Duration
		c := newClock(func() time.Duration { return asleep })
		asleep = time.Minute
		c.skew.Add(int64(time.Hour)) // as if the wall clock had been set back
		wantEqual(t, "after the suspend", c.sinceBase(), time.Minute)
		asleep = 0
		wantEqual(t, "after a lower reading", c.now().Sub(c.base), time.Minute)
	})
}

func TestJobs_ShortestLeaseCounts(t *testing.T) {
	l := (&Lockspace{node: &Node{cfg: Config{local: true}}}).newClaim("a")
	for _, leases := range [][2]time.Duration{{time.Second, time.Hour}, {time.Hour, time.Second}, {0, time.Second}, {time.Second, 0}} {
		req := &gulmv1.AddJobRequest{}
		(&jobs{lock: l, lease: leases[0], outer: &jobs{lock: l, lease: leases[1]}}).describe(req)
		wantEqual(t, fmt.Sprint("milliseconds for ", leases), req.GetLeaseMs(), 1000)
	}
}

func TestJobs_UnknownLeaseIsTheShortest(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		ls := joinSpace(t, dialNode(t, c, "n1"))
		for given, want := range map[time.Duration]time.Duration{0: c.expiry, time.Hour: time.Hour} {
			r := run{join: JoinOptions{Policy: PolicyLease, Lease: given}}
			wantEqual(t, "lease", r.leaseOf(t.Context(), ls), want)
		}
	})
}

package heartbeat

import (
	"testing"
	"time"

	"lock_gulmd/proto/timing"
)

// instant is one tick, the smallest step of the clock, for tests of exact deadlines.
const instant = time.Nanosecond

// TestTiming_Expiry: a session that was silent for exactly the allowed time is not late;
// a tick later it is. A sign of life restarts the time.
func TestTiming_Expiry(t *testing.T) {
	in(t, func(t *testing.T, b *Beats, sleep func(time.Duration)) {
		for range 2 { // the second time after another sign of life
			b.ResumeAcks([]uint64{1})
			b.Received("n", 1, 0)
			sleep(testLimit)
			if late := b.late(testLimit, 1); len(late) != 0 || b.StopAcks(1, testLimit, []uint64{1}) {
				t.Errorf("late at the boundary: %v", late)
			}
			sleep(instant)
			if late := b.late(testLimit, 1); late[1] != testLimit+instant || !b.StopAcks(1, testLimit, []uint64{1}) {
				t.Errorf("a tick later: %v", late)
			}
		}
	})
}

// TestTiming_Stall: a stall of exactly the limit changes nothing; a longer one restarts
// the time of every session. Between the stall and the pulse that notices it no session
// can be expired.
func TestTiming_Stall(t *testing.T) {
	in(t, func(t *testing.T, b *Beats, sleep func(time.Duration)) {
		b.Received("n", 1, 0)
		sleep(testLimit - testStallLimit)
		time.Sleep(testStallLimit)
		if gap := b.RecordPulse(); gap != 0 {
			t.Errorf("as late as it may be: a gap of %v", gap)
		}
		sleep(instant)
		if late := b.late(testLimit, 1); len(late) != 1 {
			t.Error("a pulse in time restarted the expiry timers")
		}
		time.Sleep(testStallLimit)
		if !b.StopAcks(1, testLimit, []uint64{1}) {
			t.Error("not expired although the pulse is within its limit")
		}
		b.ResumeAcks([]uint64{1})
		time.Sleep(instant)
		if b.StopAcks(1, testLimit, []uint64{1}) {
			t.Error("expired by a master that stalled")
		}
		if gap := b.RecordPulse(); gap != testStallLimit+instant {
			t.Errorf("noticed a gap of %v", gap)
		}
		sleep(testLimit)
		if late := b.late(testLimit, 1); len(late) != 0 {
			t.Errorf("late are %v, a full period after the stall", late)
		}
		sleep(instant)
		if late := b.late(testLimit, 1); len(late) != 1 {
			t.Error("not late a tick after that")
		}
	})
}

// TestTiming_Grace: a new master gives every session the full time from its first look,
// which is when its term begins.
func TestTiming_Grace(t *testing.T) {
	in(t, func(t *testing.T, old *Beats, sleep func(time.Duration)) {
		old.Received("n", 1, 0)
		sleep(testLimit)
		b := newBeats(testStallLimit) // of the next term
		b.late(testLimit, 1)
		for at := time.Duration(0); at < testLimit; at += testStallLimit / 3 {
			time.Sleep(testStallLimit / 3)
			b.RecordPulse()
		}
		if late := b.late(testLimit, 1); len(late) != 0 {
			t.Errorf("late at the end of the grace: %v", late)
		}
		time.Sleep(instant)
		if late := b.late(testLimit, 1); len(late) != 1 {
			t.Error("not late a tick later")
		}
	})
}

// TestTiming_Siblings: a heartbeat is acknowledged at once if every other session of the
// node was heard of within the slack, to the tick.
func TestTiming_Siblings(t *testing.T) {
	in(t, func(t *testing.T, b *Beats, _ func(time.Duration)) {
		slack := timing.SiblingSilence(testLimit)
		answered := func() bool { return b.acknowledges(1, 1, slack) }
		b.Measure(sessionsOf(2), 0)
		time.Sleep(slack)
		if !answered() {
			t.Error("not answered at the boundary")
		}
		time.Sleep(instant)
		if answered() {
			t.Error("answered although the sibling was silent for a tick longer")
		}
	})
}

// TestTiming_AckPause: the first heartbeat on a stream is acknowledged at once. Later ones wait for those of others, so that
// a thousand sessions cost no more rounds to a majority than a few.
func TestTiming_AckPause(t *testing.T) {
	in(t, func(t *testing.T, b *Beats, _ func(time.Duration)) {
		b.ackPause = timing.AckPause(2 * time.Second)
		round := func() (at time.Duration, heartbeats int) {
			began := time.Now()
			select {
			case <-b.wake:
			case <-b.gathered.C:
			}
			pending, _ := b.TakePending()
			b.AcknowledgeSafe(pending, time.Second, func(uint64, uint64) { heartbeats++ })
			return time.Since(began), heartbeats
		}
		b.Received("n1", 1, 1)
		b.Received("n2", 2, 1)
		if at, n := round(); at != 0 || n != 2 {
			t.Errorf("%d first heartbeats are acknowledged after %v", n, at)
		}
		b.Received("n1", 1, 2)
		time.Sleep(b.ackPause - instant)
		b.Received("n2", 2, 2)
		if at, n := round(); at != instant || n != 2 {
			t.Errorf("%d later heartbeats are acknowledged %v after the last of them, want 2 after a tick", n, at)
		}
		b.Received("n1", 1, 3)
		b.SetForwarder(2, "lk2") // it has a new stream
		b.Received("n2", 2, 3)
		if at, n := round(); at != 0 || n != 2 {
			t.Errorf("a first heartbeat and a later one: %d are acknowledged after %v", n, at)
		}
		select {
		case <-b.gathered.C:
			t.Error("a round without a heartbeat")
		case <-time.After(time.Second):
		}
	})
}

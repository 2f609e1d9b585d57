package heartbeat

import (
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/server/internal/state/member"
)

const (
	testStallLimit = 1500 * time.Millisecond
	testLimit      = 6 * time.Second
)

// in runs a test of beats with fake time. Its sleep records the pulse, as a term does.
func in(t *testing.T, test func(t *testing.T, b *Beats, sleep func(time.Duration))) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		b := newBeats(testStallLimit)
		test(t, b, func(d time.Duration) {
			for ; d > 0; d -= testStallLimit / 3 {
				time.Sleep(min(d, testStallLimit/3))
				b.RecordPulse()
			}
		})
	})
}

func TestBeats_SilenceIsCounted(t *testing.T) {
	in(t, func(t *testing.T, b *Beats, sleep func(time.Duration)) {
		b.Received("n", 1, 0)
		b.Received("n", 2, 0)
		sleep(testLimit)
		b.Received("n", 2, 7)
		sleep(time.Millisecond)
		late := b.late(testLimit, 1, 2, 3)
		if len(late) != 1 || late[1] != testLimit+time.Millisecond {
			t.Errorf("late are %v, want session 1 only", late)
		}
		if got, _ := b.TakePending(); len(got) != 1 || got[2].Number != 7 {
			t.Errorf("to be acknowledged: %v", got)
		}
	})
}

// TestBeats_NewSessionHasFullPeriod: a session that this master has not looked at before
// counts as heard of just now.
func TestBeats_NewSessionHasFullPeriod(t *testing.T) {
	in(t, func(t *testing.T, b *Beats, sleep func(time.Duration)) {
		b.late(testLimit, 1)
		sleep(testLimit)
		if late := b.late(testLimit, 1); len(late) != 0 {
			t.Errorf("late are %v after exactly one period", late)
		}
		sleep(time.Millisecond)
		if late := b.late(testLimit, 1); len(late) != 1 {
			t.Error("session 1 is not late after more than one period")
		}
	})
}

// TestS6_StalledMasterExpiresNoSession: after a stall of the master no session is
// expired, neither before the stall is noticed nor for a full period after.
func TestS6_StalledMasterExpiresNoSession(t *testing.T) {
	in(t, func(t *testing.T, b *Beats, sleep func(time.Duration)) {
		b.Received("n", 1, 0)
		sleep(testLimit - time.Second)
		time.Sleep(10 * time.Second) // stands still
		if b.StopAcks(1, testLimit, []uint64{1}) {
			t.Error("expired right after the stall")
		}
		if gap := b.RecordPulse(); gap != 10*time.Second {
			t.Errorf("noticed a gap of %v", gap)
		}
		sleep(testLimit)
		if late := b.late(testLimit, 1); len(late) != 0 || b.StopAcks(1, testLimit, []uint64{1}) {
			t.Error("expired within a full period after the stall")
		}
		sleep(time.Second)
		if !b.StopAcks(1, testLimit, []uint64{1}) {
			t.Error("not expired a full period after the stall")
		}
	})
}

// TestS5_NoAcksDuringExpiry: a heartbeat that arrives while the expiry is being committed
// is not acknowledged; one that arrives before prevents the expiry.
func TestS5_NoAcksDuringExpiry(t *testing.T) {
	in(t, func(t *testing.T, b *Beats, sleep func(time.Duration)) {
		acknowledged := func(session uint64) bool { return b.acknowledges(session, 1, time.Second) }
		b.Received("n", 1, 0)
		b.Received("n", 2, 0) // another process of the same node
		sleep(testLimit + time.Second)
		b.Received("n", 1, 5)
		if b.StopAcks(1, testLimit, []uint64{1, 2}) || !acknowledged(1) {
			t.Error("expired in spite of a heartbeat")
		}
		sleep(testLimit + time.Second)
		if !b.StopAcks(1, testLimit, []uint64{1, 2}) {
			t.Fatal("not expired in spite of silence")
		}
		b.Received("n", 1, 6)
		b.Received("n", 2, 6)
		if acknowledged(1) || acknowledged(2) || !acknowledged(3) {
			t.Error("acknowledged during the expiry")
		}
		b.ResumeAcks([]uint64{1, 2})
		if !acknowledged(1) || !acknowledged(2) {
			t.Error("not acknowledged after the expiry was refused")
		}
	})
}

// TestS6_QueuedSessionIsNotLate: a session is not late while its requests wait for this
// server, since its stream is not read then. Afterwards it can be late again, also if its
// record was dropped meanwhile.
func TestS6_QueuedSessionIsNotLate(t *testing.T) {
	in(t, func(t *testing.T, b *Beats, sleep func(time.Duration)) {
		b.EnterQueue(1)
		sleep(2 * testLimit)
		if late := b.late(testLimit, 1); len(late) != 0 || b.StopAcks(1, testLimit, []uint64{1}) {
			t.Error("late while it waits for this server")
		}
		b.late(testLimit) // not in the state that was looked at
		b.LeaveQueue(1)
		sleep(testLimit + time.Second)
		if late := b.late(testLimit, 1); len(late) != 1 {
			t.Error("not late after it left the queue")
		}
	})
}

// TestS5_SilentSiblingDelaysAcks: the silence of one session expires its node, so the
// heartbeats of the others are not acknowledged until it is heard of again.
func TestS5_SilentSiblingDelaysAcks(t *testing.T) {
	in(t, func(t *testing.T, b *Beats, sleep func(time.Duration)) {
		acknowledged := func(session, number uint64) bool { return b.acknowledges(session, number, time.Second) }
		b.Measure(sessionsOf(1), 0)
		b.Received("n", 1, 0)
		sleep(time.Second)
		if !acknowledged(2, 1) {
			t.Error("not acknowledged although the sibling was heard of within the slack")
		}
		sleep(time.Millisecond)
		if acknowledged(2, 2) {
			t.Error("acknowledged although a sibling is silent")
		}
		b.Received("n", 1, 0)
		if again, _ := b.TakePending(); again[2].Number != 2 || !acknowledged(2, again[2].Number) {
			t.Errorf("after the sibling's heartbeat %v are pending", again)
		}
		b.EnterQueue(1)
		sleep(testLimit)
		if !acknowledged(2, 3) {
			t.Error("not acknowledged although the sibling waits for this server")
		}
	})
}

// TestS5_PromisedSilenceIsGranted: a heartbeat that arrives while the majority is asked
// restarts the silence that the session was promised at login.
func TestS5_PromisedSilenceIsGranted(t *testing.T) {
	in(t, func(t *testing.T, b *Beats, sleep func(time.Duration)) {
		b.Received("n", 1, 0)
		sleep(30 * time.Second)
		if late := b.late(25*time.Second, 1); len(late) != 1 {
			t.Fatal(late)
		}
		b.Received("n", 1, 5) // arrives while the majority is asked, which takes 7 s
		sleep(7 * time.Second)
		if b.StopAcks(1, 25*time.Second, []uint64{1}) {
			t.Error("expired 7 s after a heartbeat, was promised 25 s")
		}
	})
}

// late looks at sessions that end alone, and returns the silence of those that were silent for longer than limit.
func (b *Beats) late(limit time.Duration, numbers ...uint64) map[uint64]time.Duration {
	sessions := sessionsOf(numbers...)
	for i := range sessions {
		sessions[i].Alone, sessions[i].Allowed = true, limit
	}
	b.Measure(sessions, 0)
	late := map[uint64]time.Duration{}
	for i := range sessions {
		if x := &sessions[i]; x.Late() {
			late[x.Number] = x.Silent
		}
	}
	return late
}

// sessionsOf returns sessions of node "n".
func sessionsOf(numbers ...uint64) (sessions []Watched) {
	for _, number := range numbers {
		sessions = append(sessions, Watched{Session: &member.Session{Number: number, Node: "n"}})
	}
	return sessions
}

// TestBeats_ForcedExpiryStopsAcks: a node that is expired by force gets no more
// acknowledgements, unless the state refuses.
func TestBeats_ForcedExpiryStopsAcks(t *testing.T) {
	b := newBeats(time.Minute)
	b.Received("n", 1, 1)
	acknowledged := func() bool { return b.acknowledges(1, 1, time.Second) }
	if !acknowledged() {
		t.Error("not acknowledged before the decision")
	}
	b.ForceStopAcks([]uint64{1})
	b.Received("n", 1, 2)
	if acknowledged() {
		t.Error("acknowledged after the decision")
	}
	b.ResumeAcks([]uint64{1})
	if !acknowledged() {
		t.Error("not acknowledged after the state refused")
	}
}

// TestBeats_EndedSessionDelaysNoAcks: a heartbeat that waits for another session of the node is
// acknowledged when that session is found to have ended.
func TestBeats_EndedSessionDelaysNoAcks(t *testing.T) {
	in(t, func(t *testing.T, b *Beats, sleep func(time.Duration)) {
		b.Received("n", 1, 0)
		b.Measure(sessionsOf(1, 2), 0)
		sleep(2 * time.Second)
		b.Received("n", 2, 1)
		acknowledge := func() (yes bool) {
			b.AcknowledgeSafe(first(b.TakePending()), time.Second, func(uint64, uint64) { yes = true })
			return yes
		}
		if acknowledge() {
			t.Error("acknowledged although a sibling is silent")
		}
		<-b.wake
		b.Measure(sessionsOf(2), 0)
		select {
		case <-b.wake:
		default:
			t.Error("no one looks at the waiting heartbeat")
		}
		if !acknowledge() {
			t.Error("not acknowledged after the end of the sibling")
		}
	})
}

func first[A, B any](a A, _ B) A { return a }

// acknowledges reports whether a heartbeat of a session of node "n" that arrives now is acknowledged.
func (b *Beats) acknowledges(session, number uint64, slack time.Duration) (yes bool) {
	b.AcknowledgeSafe(map[uint64]Beat{session: {number, time.Now(), "n"}}, slack, func(uint64, uint64) { yes = true })
	return yes
}

// TestBeats_SessionNoLongerEndsAlone: a session whose silence now expires its node gets a
// full period from then.
func TestBeats_SessionNoLongerEndsAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBeats(time.Hour)
		b.Received("n", 1, 0)
		b.late(0, 1)
		time.Sleep(time.Minute)
		if d := b.late(0, 1)[1]; d != time.Minute {
			t.Errorf("silent for %v", d)
		}
		sessions := sessionsOf(1)
		b.Measure(sessions, 0)
		if d := sessions[0].Silent; d != 0 {
			t.Errorf("silent for %v when its silence begins to count", d)
		}
	})
}

// TestBeats_NewSessionIsNotYounger: the first look at a session does not make it count as heard of later than it was.
func TestBeats_NewSessionIsNotYounger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBeats(time.Hour)
		b.Received("n", 1, 0)
		time.Sleep(time.Second)
		sessions := sessionsOf(1)
		b.Measure(sessions, time.Second)
		if d := sessions[0].Silent; d != time.Second {
			t.Errorf("silent for %v", d)
		}
	})
}

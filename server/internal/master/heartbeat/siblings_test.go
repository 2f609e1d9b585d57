//go:build e2e

package heartbeat

import (
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/state/member"
)

const siblingSlack = time.Second

// watchSiblings gives the node n these sessions, each with whether it ends alone.
func (b *Beats) watchSiblings(alone map[uint64]bool) {
	var sessions []Watched
	for number, is := range alone {
		sessions = append(sessions, Watched{Session: &member.Session{Number: number, Node: "n"}, Alone: is})
	}
	b.Measure(sessions, siblingSlack)
}

// acknowledgeAll returns the heartbeats that a confirmation acknowledges, by session.
func (b *Beats) acknowledgeAll() map[uint64]uint64 {
	acknowledged := map[uint64]uint64{}
	pending, _ := b.TakePending()
	b.AcknowledgeSafe(pending, siblingSlack, func(session, number uint64) { acknowledged[session] = number })
	return acknowledged
}

// The expiry does not know the new session, and a late heartbeat of the silent one does not stop it.
func TestS5_NoNewSessionIsAcknowledgedDuringAnExpiry(t *testing.T) {
	in(t, func(t *testing.T, b *Beats, sleep func(time.Duration)) {
		b.watchSiblings(map[uint64]bool{1: false})
		sleep(2 * testLimit)
		if !b.StopAcks(1, testLimit, []uint64{1}) {
			t.Fatal("the session is not late")
		}
		b.Received("n", 1, 1)
		b.Received("n", 2, 1)
		if got := b.acknowledgeAll(); len(got) != 0 {
			t.Errorf("acknowledged during the expiry: %v", got)
		}
		b.ResumeAcks([]uint64{1})
		if got := b.acknowledgeAll(); got[2] != 1 {
			t.Errorf("acknowledged after the state has rejected it: %v", got)
		}
	})
}

func TestSiblings_NewestDelayedHeartbeatIsAcknowledged(t *testing.T) {
	in(t, func(t *testing.T, b *Beats, sleep func(time.Duration)) {
		b.watchSiblings(map[uint64]bool{1: false, 2: false})
		b.Received("n", 2, 0)
		sleep(2 * siblingSlack)
		b.Received("n", 1, 5)
		confirming, _ := b.TakePending()
		b.Received("n", 1, 7)
		b.Received("n", 1, 6) // from the stream before
		b.AcknowledgeSafe(confirming, siblingSlack, func(uint64, uint64) { t.Error("acknowledged beside a silent sibling") })
		b.Received("n", 2, 0)
		if got := b.acknowledgeAll(); !maps.Equal(got, map[uint64]uint64{1: 7}) {
			t.Errorf("acknowledged: %v", got)
		}
	})
}

func TestSiblings_OnlyThoseThatDelayALoginAreAsked(t *testing.T) {
	in(t, func(t *testing.T, b *Beats, sleep func(time.Duration)) {
		b.watchSiblings(map[uint64]bool{1: false, 2: true, 3: false})
		b.Received("n", 1, 0)
		sleep(2 * siblingSlack)
		b.Received("n", 3, 0)
		b.Received("n", 4, 1)
		var asked []uint64
		for range 2 {
			b.AskSiblings(siblingSlack, func(session uint64) { asked = append(asked, session) })
		}
		if !slices.Equal(asked, []uint64{1}) {
			t.Errorf("asked %v, want only session 1, once", asked)
		}
	})
}

func TestBeats_AnswerOfAServerIsAMessage(t *testing.T) {
	in(t, func(t *testing.T, b *Beats, _ func(time.Duration)) {
		b.watchSiblings(map[uint64]bool{1: false, 2: false})
		b.RecordContact("n", 1, time.Now())
		if !b.IsHeard(1) || b.IsHeard(2) {
			t.Errorf("the server is heard: %v, its sibling: %v", b.IsHeard(1), b.IsHeard(2))
		}
	})
}

func TestBeats_FastHeartbeatsWaitLessForOthers(t *testing.T) {
	const rate = 100 * time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		b, began := New(rate), time.Now()
		for number := range uint64(2) { // the first does not wait
			b.Received("n", 1, number+1)
			b.AwaitWork(t.Context())
			b.acknowledgeAll()
		}
		if took := time.Since(began); took != timing.AckPause(rate) {
			t.Errorf("waited for %v, want %v", took, timing.AckPause(rate))
		}
	})
}

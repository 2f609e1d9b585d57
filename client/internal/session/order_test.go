package session

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/encoding/prototext"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// script gives a node the messages that a test dictates. Request 1 has joined the lockspace.
type script struct {
	t       *testing.T
	ls      *Lockspace
	results chan error
}

const ownNumber uint64 = FirstOwnNumber

// beginScript makes the first stream that of a server of release 0.2.0, whose log ends at index 1.
func beginScript(_ *fakeSession, m *gulmv1.SessionReply) {
	m.Index = min(m.GetIndex(), 1)
	if a := m.GetAttached(); a != nil {
		a.Ordered = false
	}
}

func withScript(t *testing.T, test func(t *testing.T, s *script)) {
	t.Helper()
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		c.with(func(f *faults) { f.rewrite = beginScript })
		s := &script{t: t, results: make(chan error, 8)}
		var err error
		s.ls, err = dialNode(t, c, "n1").Join(t.Context(), "gfs01", JoinOptions{OnResult: func(_ *Lock, err error) { s.results <- err }})
		wantErr(t, err, nil)
		c.with(func(f *faults) { f.deaf, f.mute = true, true })
		test(t, s)
	})
}

// resume begins a stream to a server of release 0.2.0, whose replies overtake its events.
func (s *script) resume(applied uint64) {
	synctest.Wait()
	wantErr(s.t, streamSession{s.ls.node}.Resume(&gulmv1.Attached{Term: 1, Applied: applied, SeenIndex: s.ls.node.seen.Index}), nil)
}

// receive passes a message in text format, and returns the error that ends the stream. Events are for ownNumber.
func (s *script) receive(text string) error {
	s.t.Helper()
	synctest.Wait()
	defer synctest.Wait()
	m := &gulmv1.SessionReply{}
	wantErr(s.t, prototext.Unmarshal([]byte(text), m), nil)
	for _, e := range m.GetEvents() {
		e.Lock = ownNumber
	}
	return streamSession{s.ls.node}.Handle(m, "script")
}

func (s *script) accept(text string) {
	s.t.Helper()
	wantErr(s.t, s.receive(text), nil)
}

// hold takes a lock with request 2.
func (s *script) hold(mode Mode) *Lock {
	s.t.Helper()
	l, err := s.ls.StartLock(s.t.Context(), "a", mode, WithNumber(ownNumber))
	wantErr(s.t, err, nil)
	s.accept(fmt.Sprintf("replies {seq: 2 outcome: OUTCOME_GRANTED mode: MODE_%v token: 1} index: 2", mode))
	wantErr(s.t, <-s.results, nil)
	return l
}

const (
	grantsEX = " events {kind: EVENT_KIND_GRANTED mode: MODE_EX token: 5} "
	deniesPR = ` events {kind: EVENT_KIND_DENIED mode: MODE_PR token: 1 reason: "TIMED_OUT"} `
)

func TestOlderServer_RepeatedGrantOfReusedNumber(t *testing.T) {
	withScript(t, func(t *testing.T, s *script) {
		wantErr(t, s.hold(EX).Unlock(), nil)
		_, err := s.ls.StartLock(t.Context(), "b", EX, WithNumber(ownNumber))
		wantErr(t, err, nil)
		s.resume(2)
		s.accept("replies {seq: 3 outcome: OUTCOME_UNLOCKED} replies {seq: 4 outcome: OUTCOME_QUEUED}") // the first part of a long message
		err = s.receive(grantsEX + "index: 4")
		pending(t, s.results)
		wantErr(t, err, ErrUnavailable)
		if seen := s.ls.node.seen.Index; seen != 2 {
			t.Errorf("resumes after index %d, and would miss a true grant", seen)
		}

		s.resume(4)
		s.accept(grantsEX + "index: 5")
		wantErr(t, <-s.results, nil)
	})
}

func TestOlderServer_RepeatedDenial(t *testing.T) {
	withScript(t, func(t *testing.T, s *script) {
		wantErr(t, s.hold(PR).StartConvert(t.Context(), CW), nil)
		s.resume(2)
		err := s.receive("replies {seq: 3 outcome: OUTCOME_QUEUED}" + deniesPR + "index: 4")
		pending(t, s.results)
		wantErr(t, err, ErrUnavailable)

		s.resume(3)
		s.accept(deniesPR + "index: 5")
		wantErr(t, <-s.results, ErrTimedOut)
	})
}

func TestOlderServer_DenialBeforeRecall(t *testing.T) {
	withScript(t, func(t *testing.T, s *script) {
		s.ls.Recall(ownNumber, "a", PR, EX, 0)
		err := s.receive("replies {seq: 2 outcome: OUTCOME_QUEUED}" + deniesPR + "index: 4")
		pending(t, s.results)
		wantErr(t, err, ErrUnavailable)

		s.resume(2)
		s.accept(grantsEX + "index: 5")
		wantErr(t, <-s.results, nil)
	})
}

// After the repeated events, a result that comes with its request's reply costs no further stream.
func TestOlderServer_QuickResult(t *testing.T) {
	withScript(t, func(t *testing.T, s *script) {
		wantErr(t, s.hold(PR).StartConvert(t.Context(), EX), nil)
		s.resume(2)
		s.accept("index: 2")
		s.accept("replies {seq: 3 outcome: OUTCOME_QUEUED}" + grantsEX + "index: 4")
		wantErr(t, <-s.results, nil)
	})
}

// A second replay would write over what others have written since the first.
func TestOlderServer_JournalIsReplayedOnce(t *testing.T) {
	withScript(t, func(t *testing.T, s *script) {
		const recovers = " journals {kind: JOURNAL_EVENT_KIND_RECOVER lockspace: 1 jid: 1} "
		replays := make(chan Recovery, 2)
		mounted := later(func() error {
			_, err := s.ls.Mount(t.Context(), MountOptions{Journals: 2, OnRecover: func(_ context.Context, r Recovery) error {
				replays <- r
				return nil
			}})
			return err
		})
		s.accept("replies {seq: 2 outcome: OUTCOME_MOUNTED}" + recovers)
		wantErr(t, <-mounted, nil)
		<-replays
		s.resume(2)
		err := s.receive("replies {seq: 3 outcome: OUTCOME_NOTED}" + recovers + "index: 4")
		pending(t, replays)
		wantErr(t, err, ErrUnavailable)
	})
}

func TestOlderServer_GrantOfAbandonedMount(t *testing.T) {
	withScript(t, func(t *testing.T, s *script) {
		const grants = " journals {kind: JOURNAL_EVENT_KIND_MOUNTED lockspace: 1} "
		_, err := s.ls.Mount(shortly(t, time.Millisecond), MountOptions{Spectator: true})
		wantErr(t, err, context.DeadlineExceeded)
		mounted := later(func() error { _, err := s.ls.Mount(t.Context(), MountOptions{Spectator: true}); return err })
		err = s.receive("replies {seq: 2 outcome: OUTCOME_QUEUED} replies {seq: 3 outcome: OUTCOME_NOTED} replies {seq: 4 outcome: OUTCOME_QUEUED}" +
			grants + "index: 4")
		pending(t, mounted)
		wantErr(t, err, ErrUnavailable)

		s.resume(4)
		s.accept(grants + "index: 5")
		wantErr(t, <-mounted, nil)
	})
}

// A stream that breaks before the repeated replies must not take the events with it.
func TestResume_EventsWaitForRepeatedReplies(t *testing.T) {
	withScript(t, func(t *testing.T, s *script) {
		wantErr(t, s.hold(PR).StartConvert(t.Context(), EX), nil)
		for range 2 {
			s.resume(3)
			s.accept(grantsEX + "index: 4")
			pending(t, s.results)
			if seen := s.ls.node.seen.Index; seen != 2 {
				t.Fatalf("would resume after index %d", seen)
			}
		}
		s.accept("replies {seq: 3 outcome: OUTCOME_QUEUED} index: 5")
		wantErr(t, <-s.results, nil)
		pending(t, s.results)
	})
}

// The kernel is told the mode that it has requested, so the grant of a weaker one is no success.
func TestRecall_EarlierRequestWasForAnotherMode(t *testing.T) {
	for mode, want := range map[Mode]error{EX: nil, PR: ErrBusy} {
		withScript(t, func(t *testing.T, s *script) {
			l := s.ls.Recall(ownNumber, "a", NL, EX, 0)
			s.accept(`replies {seq: 2 reason: "BUSY"} index: 2`)
			s.accept(fmt.Sprintf("events {kind: EVENT_KIND_GRANTED mode: MODE_%v token: 5} index: 3", mode))
			if len(s.results) == 0 {
				t.Fatalf("no result after the grant of %v", mode)
			}
			if err := <-s.results; !errors.Is(err, want) || l.Mode() != mode {
				t.Errorf("result %v in %v, want %v in %v", err, l.Mode(), want, mode)
			}
		})
	}
}

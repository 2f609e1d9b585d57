package client

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"

	"google.golang.org/protobuf/encoding/prototext"

	"lock_gulmd/client/machine"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// script gives a node the messages that a test dictates. Request 1 has joined the lockspace.
type script struct {
	t       *testing.T
	ls      *Lockspace
	results chan error
}

const ownNumber uint64 = machine.FirstOwnNumber

// beginScript ends the log of the first stream at index 1.
func beginScript(_ *fakeSession, m *gulmv1.SessionReply) {
	m.Index = min(m.GetIndex(), 1)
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

// resume begins another stream.
func (s *script) resume(applied uint64) {
	synctest.Wait()
	wantErr(s.t, s.ls.node.core.Stream.Session.Resume(&gulmv1.Attached{Term: 1, Applied: applied, SeenIndex: seenIndex(s.ls.node)}), nil)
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
	return s.ls.node.core.Stream.Session.Handle(m, "script")
}

func (s *script) accept(text string) {
	s.t.Helper()
	wantErr(s.t, s.receive(text), nil)
}

// hold takes a lock with request 2.
func (s *script) hold(mode Mode) *Lock {
	s.t.Helper()
	l, err := s.ls.StartLock(s.t.Context(), "a", mode, Internal().Number(ownNumber))
	wantErr(s.t, err, nil)
	s.accept(fmt.Sprintf("replies {seq: 2 outcome: OUTCOME_GRANTED mode: MODE_%v token: 1} index: 2", mode))
	wantErr(s.t, <-s.results, nil)
	return l
}

const (
	grantsEX = " events {kind: EVENT_KIND_GRANTED mode: MODE_EX token: 5} "
	deniesPR = ` events {kind: EVENT_KIND_DENIED mode: MODE_PR token: 1 reason: "TIMED_OUT"} `
)

// A stream that breaks before the repeated replies must not take the events with it.
func TestResume_EventsWaitForRepeatedReplies(t *testing.T) {
	withScript(t, func(t *testing.T, s *script) {
		wantErr(t, s.hold(PR).StartConvert(t.Context(), EX), nil)
		for range 2 {
			s.resume(3)
			s.accept(grantsEX + "index: 4")
			pending(t, s.results)
			if seen := seenIndex(s.ls.node); seen != 2 {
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
			l := Internal().Kernel(s.ls).Recall(ownNumber, "a", NL, EX, 0)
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

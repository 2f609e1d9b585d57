//go:build e2e

package client

import (
	"context"
	"testing"
	"testing/synctest"

	"google.golang.org/protobuf/encoding/prototext"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

const (
	withdrawnAtExpiry = `kind: EVENT_KIND_DENIED reason: "UNAVAILABLE"`
	grantedWithToken  = "kind: EVENT_KIND_GRANTED mode: MODE_EX token: 5"
)

// eventFor passes an event in text format for a lock or range whose number the library has chosen.
func (s *script) eventFor(number uint64, text string) {
	s.t.Helper()
	synctest.Wait()
	e := &gulmv1.Event{}
	wantErr(s.t, prototext.Unmarshal([]byte(text), e), nil)
	e.Lock = number
	wantErr(s.t, s.ls.node.core.Stream.Session.Handle(&gulmv1.SessionReply{Events: []*gulmv1.Event{e}}, "script"), nil)
	synctest.Wait()
}

func TestWithdrawnAtExpiry_LockAndRangeGoOnWaiting(t *testing.T) {
	for again, take := range map[string]func(context.Context, *Lockspace) error{
		"UNLOCK, LOCK EX": func(ctx context.Context, ls *Lockspace) error { _, err := ls.Lock(ctx, "a", EX); return err },
		"UNLOCK, RANGE_LOCK PR": func(ctx context.Context, ls *Lockspace) error {
			_, err := ls.RangeLock(ctx, "f", Range{Owner: 1, Kind: RangeRead})
			return err
		},
	} {
		withScript(t, func(t *testing.T, s *script) {
			taken := later(func() error { return take(t.Context(), s.ls) })
			s.accept("replies {seq: 2 outcome: OUTCOME_QUEUED}")
			s.eventFor(s.ls.node.core.Numbers.Last, withdrawnAtExpiry)
			s.wantSent(again)
			s.accept("replies {seq: 3 outcome: OUTCOME_UNLOCKED} replies {seq: 4 outcome: OUTCOME_QUEUED}")
			wantOnlyAfter(t, taken, func() { s.eventFor(s.ls.node.core.Numbers.Last, grantedWithToken) })
			wantEqual(t, "places in queues", fieldOf(s.ls.locks, "queued").Len(), 0)
		})
	}
}

// The acknowledgement of the denial would unlock the lock.
func TestWithdrawnAtExpiry_ConversionKeepsItsLock(t *testing.T) {
	for left, again := range map[string]string{"PR": "CONVERT EX", "NL": ""} {
		withScript(t, func(t *testing.T, s *script) {
			wantErr(t, s.hold(PR).StartConvert(t.Context(), EX, DemoteOnDeadlock), nil)
			s.accept("replies {seq: 3 outcome: OUTCOME_QUEUED}")
			s.eventFor(ownNumber, withdrawnAtExpiry+" token: 1 mode: MODE_"+left)
			s.wantSent(again)
			wantEqual(t, "the call has ended", len(s.results) == 1, again == "")
		})
	}
}

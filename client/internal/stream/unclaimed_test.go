//go:build e2e

package stream

import (
	"slices"
	"testing"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

func blocking(number uint64, mode gulmv1.Mode) *gulmv1.Event {
	return &gulmv1.Event{Kind: gulmv1.EventKind_EVENT_KIND_BLOCKING, Lock: number, Mode: mode}
}

func TestUnclaimed_KeepsEachCallbackForRecallOnce(t *testing.T) {
	var u UnclaimedCallbacks
	want := []gulmv1.Mode{gulmv1.Mode_MODE_PR, gulmv1.Mode_MODE_CW}
	for _, mode := range slices.Repeat(want, 2) {
		u.Note(blocking(FirstOwnNumber, mode))
		u.Note(blocking(FirstOwnNumber-1, mode))
	}
	u.Note(&gulmv1.Event{Kind: gulmv1.EventKind_EVENT_KIND_GRANTED, Lock: FirstOwnNumber, Mode: gulmv1.Mode_MODE_EX})
	if got := u.Take(FirstOwnNumber); !slices.Equal(got, want) || len(u.wanted) > 0 {
		t.Errorf("got %v, want %v; left: %v", got, want, u.wanted)
	}
}

func TestUnclaimed_EndsWithTheReplyToAnUnlock(t *testing.T) {
	for op, want := range map[gulmv1.Op]int{gulmv1.Op_OP_UNLOCK: 0, gulmv1.Op_OP_CANCEL: 1} {
		p := NewPipeline(1, 1)
		p.Push(&Request{Msg: &gulmv1.Request{Op: op, Lock: FirstOwnNumber}})
		sent := p.NextBatch()
		p.Unclaimed.Note(blocking(FirstOwnNumber, gulmv1.Mode_MODE_EX))
		p.HandleReply(&gulmv1.Reply{Seq: sent[0].GetSeq()})
		if got := p.Unclaimed.Take(FirstOwnNumber); len(got) != want {
			t.Errorf("after %v: %v, want %d", op, got, want)
		}
	}
}

//go:build e2e

package stream

import (
	"fmt"
	"testing"

	"lock_gulmd/client/internal/checktest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

func TestPipeline_AnswersOnceAndRepeatsTheRest(t *testing.T) {
	p, answers := NewPipeline(4, 4), 0
	for range 2 {
		p.Push(&Request{Msg: &gulmv1.Request{}, Done: func(*gulmv1.Reply, error) { answers++ }})
	}
	for range 2 {
		checktest.Equal(t, "requests", len(p.NextBatch()), 2)
		p.HandleReply(&gulmv1.Reply{Seq: 2})
		p.Restart()
	}
	checktest.Equal(t, "confirmed", p.confirmed, 0)
	p.HandleReply(&gulmv1.Reply{Seq: 1})
	checktest.Equal(t, "confirmed", p.confirmed, 2)
	checktest.Equal(t, "answers", answers, 2)
}

func TestSettledLocks_ChangeDropsOnlyItsLock(t *testing.T) {
	var p Pipeline
	for i := range uint64(3) {
		p.Settled.add(&gulmv1.HeldLock{Lock: FirstOwnNumber + i})
	}
	p.Settled.Note(&gulmv1.SessionReply{Events: []*gulmv1.Event{{Lock: FirstOwnNumber + 1}}})
	p.Push(&Request{Msg: &gulmv1.Request{Op: gulmv1.Op_OP_UNLOCK, Lock: FirstOwnNumber + 2}})
	for i := range uint64(3) {
		_, listed := p.Settled.Take(0, FirstOwnNumber+i, "", gulmv1.Mode_MODE_NL)
		checktest.Equal(t, fmt.Sprint("lock ", i, " is listed"), listed, i == 0)
	}
}

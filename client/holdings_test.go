package client

import (
	"fmt"
	"strings"
	"testing"

	"lock_gulmd/client/internal/pipeline"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// TestCorrections_NumberUsedAgain: the servers have lost events, and have an earlier lock with the number of the unanswered requests.
func TestCorrections_NumberUsedAgain(t *testing.T) {
	ask := func(op gulmv1.Op, mode Mode) *pipeline.Request {
		return &pipeline.Request{Msg: &gulmv1.Request{Op: op, Lock: 5, Mode: gulmv1.Mode(mode)}}
	}
	repeated := func(r *pipeline.Request) *pipeline.Request { r.MayRepeat = true; return r }
	barrier := func(r *pipeline.Request) *pipeline.Request { r.Barrier = true; return r }
	const lock, convert, unlock = gulmv1.Op_OP_LOCK, gulmv1.Op_OP_CONVERT, gulmv1.Op_OP_UNLOCK
	for name, x := range map[string]struct {
		// earlierWaits: the servers' lock, which is in NL, has a queued conversion.
		earlierWaits bool
		unanswered   []*pipeline.Request
		// want has the batches in which they are sent.
		want string
	}{
		"the same lock is weakened":  {false, []*pipeline.Request{ask(convert, PR), ask(convert, NL)}, "[CONVERT NL, CONVERT NL]"},
		"a new lock is weakened":     {false, []*pipeline.Request{ask(lock, EX), ask(convert, PR)}, "[UNLOCK NL][LOCK EX, CONVERT PR]"},
		"a repeated report":          {false, []*pipeline.Request{repeated(ask(lock, EX)), ask(convert, PR), ask(convert, NL)}, "[LOCK EX, CONVERT NL, CONVERT NL]"},
		"a report after an unlock":   {false, []*pipeline.Request{ask(unlock, NL), repeated(ask(lock, EX)), ask(convert, PR)}, "[UNLOCK NL, LOCK EX, CONVERT PR]"},
		"an unlock stays a barrier":  {false, []*pipeline.Request{barrier(ask(unlock, NL)), ask(lock, EX)}, "[UNLOCK NL][LOCK EX]"},
		"a grant may precede unlock": {true, []*pipeline.Request{ask(unlock, NL), ask(lock, EX)}, "[UNLOCK NL][LOCK EX]"},
	} {
		n := &Node{pipe: pipeline.New(16, 16)}
		for _, r := range x.unanswered {
			n.pipe.Push(r)
		}
		n.pipe.NextBatch()
		n.pipe.GoBack(0, n.corrections(&gulmv1.Attached{Differing: []*gulmv1.HeldLock{{Lock: 5, Mode: gulmv1.Mode(NL), Waits: x.earlierWaits}}}))
		n.pipe.Restart()

		got := ""
		for batch := n.pipe.NextBatch(); batch != nil; batch = n.pipe.NextBatch() {
			var sent []string
			for _, m := range batch {
				sent = append(sent, fmt.Sprint(strings.TrimPrefix(m.GetOp().String(), "OP_"), " ", Mode(m.GetMode())))
				n.pipe.HandleReply(&gulmv1.Reply{Seq: m.GetSeq()})
			}
			got += "[" + strings.Join(sent, ", ") + "]"
		}
		if got != x.want {
			t.Errorf("%s: %s, want %s", name, got, x.want)
		}
	}
}

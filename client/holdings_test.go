package client

import (
	"fmt"
	"strings"
	"testing"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// TestCorrections_NumberUsedAgain: the servers have lost events, and have an earlier lock with the number of the unanswered requests.
func TestCorrections_NumberUsedAgain(t *testing.T) {
	ask := func(op gulmv1.Op, mode Mode) *request {
		return &request{msg: &gulmv1.Request{Op: op, Lock: 5, Mode: gulmv1.Mode(mode)}}
	}
	repeated := func(r *request) *request { r.mayRepeat = true; return r }
	barrier := func(r *request) *request { r.barrier = true; return r }
	const lock, convert, unlock = gulmv1.Op_OP_LOCK, gulmv1.Op_OP_CONVERT, gulmv1.Op_OP_UNLOCK
	for name, x := range map[string]struct {
		// earlierWaits: the servers' lock, which is in NL, has a queued conversion.
		earlierWaits bool
		unanswered   []*request
		// want has the batches in which they are sent.
		want string
	}{
		"the same lock is weakened":  {false, []*request{ask(convert, PR), ask(convert, NL)}, "[CONVERT NL, CONVERT NL]"},
		"a new lock is weakened":     {false, []*request{ask(lock, EX), ask(convert, PR)}, "[UNLOCK NL][LOCK EX, CONVERT PR]"},
		"a repeated report":          {false, []*request{repeated(ask(lock, EX)), ask(convert, PR), ask(convert, NL)}, "[LOCK EX, CONVERT NL, CONVERT NL]"},
		"a report after an unlock":   {false, []*request{ask(unlock, NL), repeated(ask(lock, EX)), ask(convert, PR)}, "[UNLOCK NL, LOCK EX, CONVERT PR]"},
		"an unlock stays a barrier":  {false, []*request{barrier(ask(unlock, NL)), ask(lock, EX)}, "[UNLOCK NL][LOCK EX]"},
		"a grant may precede unlock": {true, []*request{ask(unlock, NL), ask(lock, EX)}, "[UNLOCK NL][LOCK EX]"},
	} {
		n := &Node{pipe: newPipeline(16, 16)}
		n.pipe.queue = x.unanswered
		n.pipe.nextBatch()
		n.pipe.goBack(0, n.corrections(&gulmv1.Attached{Differing: []*gulmv1.HeldLock{{Lock: 5, Mode: gulmv1.Mode(NL), Waits: x.earlierWaits}}}))
		n.pipe.restart()

		got := ""
		for batch := n.pipe.nextBatch(); batch != nil; batch = n.pipe.nextBatch() {
			var sent []string
			for _, m := range batch {
				sent = append(sent, fmt.Sprint(strings.TrimPrefix(m.GetOp().String(), "OP_"), " ", Mode(m.GetMode())))
				n.pipe.handleReply(&gulmv1.Reply{Seq: m.GetSeq()})
			}
			got += "[" + strings.Join(sent, ", ") + "]"
		}
		if got != x.want {
			t.Errorf("%s: %s, want %s", name, got, x.want)
		}
	}
}

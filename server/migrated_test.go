package server_test

import (
	"testing"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/gulmtest"
)

// TestQuery_NamesLockWithoutAttachNode: such a request looks like that of release 2a4989d for a key, but is valid.
func TestQuery_NamesLockWithoutAttachNode(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		r := w.login("n1", w.Master())
		r.attach(0)
		space := r.join()
		ask := func(op gulmv1.Op, lock uint64, want gulmv1.Outcome) {
			reply := r.do(&gulmv1.Request{Op: op, Lockspace: space, Lock: lock, Name: []byte("k"), Mode: gulmv1.Mode_MODE_EX})[0]
			if reply.GetOutcome() != want || reply.GetReason() == "INVALID" {
				t.Errorf("%v with lock %d: %v, want %v", op, lock, reply, want)
			}
		}
		ask(gulmv1.Op_OP_QUERY, 1, gulmv1.Outcome_OUTCOME_GRANTED)
		ask(gulmv1.Op_OP_LOCK, 1, gulmv1.Outcome_OUTCOME_GRANTED)
		ask(gulmv1.Op_OP_QUERY, 1, gulmv1.Outcome_OUTCOME_GRANTED)
		ask(gulmv1.Op_OP_QUERY, 0, gulmv1.Outcome_OUTCOME_REFUSED)
	})
}

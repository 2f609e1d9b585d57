package server_test

import (
	"testing"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/gulmtest"
)

// TestEarlierClient_KeyIsNotGranted: the request of release 2a4989d for a key has the number of QUERY, whose answer for
// a free resource is GRANTED.
func TestEarlierClient_KeyIsNotGranted(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		r := w.login("n1", w.Master())
		r.attach(0)
		space := r.join()
		granted := func(lock uint64) bool {
			query := &gulmv1.Request{Op: gulmv1.Op_OP_QUERY, Lockspace: space, Lock: lock, Name: []byte("k"), Mode: gulmv1.Mode_MODE_EX}
			return r.do(query)[0].GetOutcome() == gulmv1.Outcome_OUTCOME_GRANTED
		}
		if granted(1) || !granted(0) {
			t.Error("without Attach.node, a query must be answered only if it names no lock")
		}

		named := &gulmv1.Attach{Session: r.session, LoginId: r.loginID, Node: "n1"}
		if _, err := r.open(t.Context(), &gulmv1.SessionRequest{Attach: named}); err != nil || !granted(1) {
			t.Errorf("with Attach.node, a query that names a lock is not answered: %v", err)
		}
	})
}

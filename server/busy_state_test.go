//go:build e2e

package server_test

import (
	"slices"
	"testing"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state"
)

// TestS5_BusyStateDelaysNoHeartbeat: heartbeats are acknowledged while a command takes long on the master,
// or all nodes would be told that their locks are in doubt.
func TestS5_BusyStateDelaysNoHeartbeat(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		r := w.login("n1", w.Master())
		r.attach(0)
		space := r.join()
		var others []*raw
		for i := range byte(9) {
			o := w.login("n1", w.Master(), func(req *gulmv1.LoginRequest) { req.LoginId = slices.Repeat([]byte{100 + i}, 16) })
			o.attach(0)
			o.join()
			others = append(others, o)
		}

		// A command waits for a reader, and everything else that needs the state for the command.
		reads, done := make(chan struct{}), make(chan struct{})
		go w.Server(w.Master()).View(func(*state.State) {
			close(reads)
			<-done
		})
		<-reads
		lock := r.next(&gulmv1.Request{Op: gulmv1.Op_OP_LOCK, Lock: 1, Lockspace: space, Name: []byte("x"), Mode: gulmv1.Mode_MODE_EX})
		if err := r.stream.Send(&gulmv1.SessionRequest{Requests: lock}); err != nil {
			t.Fatal(err)
		}
		// The time of the bubble stands still meanwhile, so only the first heartbeat of each session is answered.
		for i, o := range append(others, r) {
			if err := o.stream.Send(&gulmv1.SessionRequest{Beat: 1}); err != nil {
				t.Fatal(err)
			}
			m, err := o.stream.Recv()
			if err != nil || m.GetBeat() != 1 || len(m.GetReplies()) > 0 {
				t.Fatalf("the heartbeat of session %d is answered with %v, %v", i, m, err)
			}
		}
		close(done)
	})
}

package server_test

import (
	"testing"
	"time"

	"lock_gulmd/client"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/state"
)

// position returns the term and the end of the master's log.
func (w *world) position() (term, index uint64) {
	w.view(w.Master(), func(s *state.State) { term, index = s.Term(), s.Index() })
	return term, index
}

// report attaches to the restarted server, and answers its question for the holdings. asked is false if there is none.
func (r *raw) report(w *world, a *gulmv1.Attach, held ...*gulmv1.HeldLock) (asked bool, err error) {
	w.AwaitMaster(time.Minute)
	r.conn = w.conn("n1", "lk1")
	a.Session, a.LoginId, a.Node = r.session, r.loginID, "n1"
	reply, err := r.open(r.t.Context(), &gulmv1.SessionRequest{Attach: a})
	if !reply.GetReport() {
		return false, err
	}
	if err = r.stream.Send(&gulmv1.SessionRequest{Holdings: &gulmv1.Holdings{Locks: held, Last: true}}); err == nil {
		_, err = r.stream.Recv()
	}
	return true, gulmerr.FromStatus(err)
}

// The servers know lock 1 on "x". Its number is used again in the lost entries.
func TestDoubt_HoldingsAreComparedByResource(t *testing.T) {
	for name, refused := range map[string]bool{"x": false, "y": true, "": false} {
		bubble(t, gulmtest.ClusterOptions{Servers: 1, Nodes: 1}, func(t *testing.T, w *world) {
			r := w.login("n1", "lk1")
			r.attach(0)
			space := r.join()
			r.do(&gulmv1.Request{Op: gulmv1.Op_OP_LOCK, Lock: 1, Lockspace: space, Name: []byte("x"), Mode: gulmv1.Mode_MODE_EX})
			term, index := w.position()
			w.LoseEntries(func() {})

			held := &gulmv1.HeldLock{Lock: 1, Mode: gulmv1.Mode_MODE_EX}
			if name != "" { // an older client names no resource
				held.Lockspace, held.Name = space, []byte(name)
			}
			asked, err := r.report(w, &gulmv1.Attach{SeenTerm: term, SeenIndex: index + 100}, held)
			warned := len(w.logs.find("client of an older version: its locks are compared by number only, upgrade it")) > 0
			if !asked || (err != nil) != refused || warned != (name == "") {
				t.Errorf("lock on %q: asked %v, %v, warning %v", name, asked, err, warned)
			}
		})
	}
}

// Only the last part of a long message has its index.
func TestDoubt_GrantWithoutAnIndex(t *testing.T) {
	for _, seenMore := range []bool{false, true} {
		bubble(t, gulmtest.ClusterOptions{Servers: 1, Nodes: 1}, func(t *testing.T, w *world) {
			r := w.login("n1", "lk1")
			r.attach(0)
			space := r.join()
			term, index := w.position()
			w.LoseEntries(func() {})
			held := &gulmv1.HeldLock{Lock: 1, Mode: gulmv1.Mode_MODE_EX, Lockspace: space, Name: []byte("x")}
			asked, err := r.report(w, &gulmv1.Attach{SeenTerm: term, SeenIndex: index, SeenMore: seenMore}, held)
			if asked != seenMore || (err != nil) != seenMore {
				t.Errorf("seen more: %v; asked %v, %v", seenMore, asked, err)
			}
		})
	}
}

// The list of programs makes the master log out those that it lacks, so it counts only from the daemon itself.
func TestDoubt_OnlyItsDaemonListsPrograms(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: 1, Nodes: 2}, func(t *testing.T, w *world) {
		daemon := w.login("n1", "lk1")
		program := w.login("n1", "lk1", func(req *gulmv1.LoginRequest) {
			req.LoginId = []byte("0123456789abcdef")
			req.Program = &gulmv1.Program{Daemon: daemon.session, DaemonLoginId: daemon.loginID, Pid: 7}
		})
		w.boot("n2").take("x", client.EX)
		w.LoseEntries(func() {})
		w.AwaitMaster(time.Minute)

		for _, own := range []bool{false, true} {
			r, a := &raw{t: t, conn: w.conn("n1", "lk1")}, &gulmv1.Attach{Session: daemon.session, LoginId: program.loginID}
			if own {
				a.LoginId = daemon.loginID
			}
			_, err := r.open(t.Context(), &gulmv1.SessionRequest{Attach: a, Programs: &gulmv1.Programs{}})
			time.Sleep(2 * time.Second)
			w.view("lk1", func(s *state.State) {
				if _, exists := s.Members().Session(program.session); exists == own || (err == nil) != own {
					t.Errorf("with the daemon's login ID: %v; the program exists: %v, %v", own, exists, err)
				}
			})
		}
	})
}

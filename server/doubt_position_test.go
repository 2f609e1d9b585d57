//go:build e2e

package server_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"lock_gulmd/client"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state"
)

// position returns the term and the end of the master's log.
func (w *world) position() (term, index uint64) {
	w.view(w.Master(), func(s *state.State) { term, index = s.Term(), s.Index() })
	return term, index
}

// A client of release 0.3.0 sends only the position of its session. Only the last part of a long message has an index.
func TestDoubt_OlderClientIsJudgedByItsPosition(t *testing.T) {
	for name, x := range map[string]struct {
		beyond   uint64
		seenMore bool
		want     error
	}{
		"contained":        {},
		"lost":             {beyond: 1, want: gulmerr.ErrNodeExpired},
		"without an index": {seenMore: true, want: gulmerr.ErrNodeExpired},
	} {
		bubble(t, gulmtest.ClusterOptions{Servers: 1, Nodes: 1}, func(t *testing.T, w *world) {
			r := w.login("n1", "lk1")
			r.attach(0)
			r.join()
			term, index := w.position()
			w.LoseEntries(func() {})
			w.AwaitMaster(time.Minute)

			r.conn = w.conn("n1", "lk1")
			a := &gulmv1.Attach{Session: r.session, LoginId: r.loginID, SeenTerm: term, SeenIndex: index + x.beyond, SeenMore: x.seenMore}
			if _, err := r.open(t.Context(), &gulmv1.SessionRequest{Attach: a}); !errors.Is(gulmerr.FromStatus(err), x.want) {
				t.Errorf("%s: %v, want %v", name, err, x.want)
			}
		})
	}
}

// The log has an earlier boot of the machine. The login of the present one is no proof that the lost lock is over.
func TestDoubt_LostLoginAfterAReboot(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{Servers: 1, Nodes: 2}, func(t *testing.T, w *world) {
		a := w.boot("n1")
		w.boot("n2")
		w.LoseEntries(func() {
			w.Node("n2").Kill()
			w.Await(time.Minute, "boot", func() bool { return w.Node("n2").Boot(holdAndLogInAgain) })
			time.Sleep(2 * expiry)
		})
		before := len(w.Power.CallsFor("n2"))
		a.startLock("x", client.EX).granted(time.Hour)
		if len(w.Power.CallsFor("n2")) == before {
			t.Error("two holders")
		}
	})
}

// holdAndLogInAgain takes the lock x, and relies on the fence. After the end of its session it logs in again, as a node daemon does.
func holdAndLogInAgain(ctx context.Context, boot *gulmtest.Boot) {
	node, err := boot.Dial(ctx)
	if err != nil {
		return
	}
	if space, err := node.Join(ctx, "fs", client.JoinOptions{}); err == nil {
		_, _ = space.Lock(ctx, "x", client.EX)
	}
	for node.Err() == nil && timing.Sleep(ctx, 100*time.Millisecond) {
	}
	_, _ = boot.Dial(ctx)
	<-ctx.Done()
}

// A mount is lost, and its machine fails. Nothing says that its journal is clean.
func TestDoubt_LostMountIsReplayed(t *testing.T) {
	for _, rebootsByItself := range []bool{false, true} {
		bubble(t, gulmtest.ClusterOptions{Servers: 1, Nodes: 2}, func(t *testing.T, w *world) {
			var replayed atomic.Int64
			mount := func(u *user) *client.Mount {
				m, err := u.Mount(t.Context(), client.MountOptions{Journals: 2, OnRecover: func(_ context.Context, r client.Recovery) error {
					time.Sleep(5 * time.Second)
					replayed.Store(int64(r.JID))
					return nil
				}})
				if err == nil && m.First() {
					err = m.OthersMayMount(t.Context())
				}
				if err != nil {
					t.Fatal(err)
				}
				return m
			}
			a, b := w.boot("n1"), w.boot("n2")
			mount(a)
			var lost *client.Mount
			w.LoseEntries(func() {
				lost = mount(b)
				b.take("x", client.EX)
				if rebootsByItself {
					w.Node("n2").Kill()
				}
			})
			x := a.startLock("x", client.EX)
			if rebootsByItself {
				time.Sleep(time.Second)
				w.boot("n2")
			}
			x.granted(time.Hour)
			if got := int(replayed.Load()); got != lost.JID() {
				t.Errorf("journal %d was replayed before the grant, want %d", got, lost.JID())
			}
		})
	}
}

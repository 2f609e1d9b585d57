package rpc

import (
	"context"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/outbox"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// lastingStream is a script that stays open until its context ends. Send calls onSend first.
type lastingStream struct {
	script[gulmv1.SessionReply]
	onSend func(*gulmv1.SessionReply) error
}

func (s *lastingStream) Recv() (*gulmv1.SessionRequest, error) {
	if len(s.in) == 0 {
		<-s.ctx.Done()
	}
	return s.script.Recv()
}

func (s *lastingStream) Send(m *gulmv1.SessionReply) error {
	if err := s.onSend(m); err != nil {
		return err
	}
	return s.script.Send(m)
}

func TestSession_AcrossTheEndOfADoubt(t *testing.T) {
	isBeat := func(m *gulmv1.SessionReply) bool { return m.GetBeat() != 0 }
	isGranting := func(m *gulmv1.SessionReply) bool { return m.GetAttached() != nil && !m.GetAttached().GetDoubt() }
	for name, x := range map[string]struct {
		breaksAt  func(*gulmv1.SessionReply) bool
		nextDoubt bool
		granted   bool
	}{
		"continues":             {granted: true},
		"breaks in the doubt":   {breaksAt: isBeat},
		"breaks at its end":     {breaksAt: isGranting},
		"another doubt follows": {nextDoubt: true},
	} {
		withRig(t, func(t *testing.T, r *rig) {
			time.Sleep(2 * r.cfg.Cluster().Expiry()) // no doubt ends earlier in a term
			a := r.login(loginOf("n1", 1))
			r.hold(a)
			found := state.FoundAhead{Term: r.serving.Number, Machine: state.Machine{Node: "added"}}
			r.commit(found)

			ctx, cancel := context.WithTimeout(r.as("node/n1"), r.cfg.Cluster().Expiry()/2)
			defer cancel()
			stream := &lastingStream{onSend: func(m *gulmv1.SessionReply) error {
				if x.breaksAt != nil && x.breaksAt(m) {
					return io.ErrClosedPipe
				}
				if isBeat(m) {
					over := r.serving.Doubt.Ended()
					r.commit(state.FenceAcknowledged{Term: found.Term, NodeID: member.NodeID{Node: "added"}, Operator: "op"})
					if <-over; x.nextDoubt {
						r.commit(found)
					}
				}
				return nil
			}}
			stream.ctx, stream.in = ctx, []*gulmv1.SessionRequest{{Attach: a, Beat: 1, Machine: r.seen(1)}}
			err := r.Session(stream)

			granted := slices.ContainsFunc(stream.sent, func(m *gulmv1.SessionReply) bool { return len(m.GetEvents()) > 0 })
			if lasted := ctx.Err() != nil; granted != x.granted || lasted != x.granted || r.cfg.Hub.Attached(a.GetSession()) {
				t.Errorf("%s: %v after %v; still attached: %v", name, err, stream.sent, r.cfg.Hub.Attached(a.GetSession()))
			}
			cancel()
			synctest.Wait()
		})
	}
}

func TestAttach_NamesTheLog(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		sent, err := r.talk("n1", r.login(loginOf("n1", 1)))
		if want := master.LogPosition(r.snapshot()).GetLog(); err != nil || sent[0].GetAttached().GetLog() != want {
			t.Errorf("%v, %v; want log %d", sent, err, want)
		}
	})
}

func TestSend_OnlyAnAcknowledgementTellsOfThePause(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		number := r.login(loginOf("n1", 1)).GetSession()
		tells := func(m outbox.Message) bool {
			box := r.cfg.Hub.Attach(number, m)
			defer r.cfg.Hub.Detach(box)
			ctx, cancel := context.WithTimeoutCause(t.Context(), time.Millisecond, io.EOF)
			defer cancel()
			stream := &script[gulmv1.SessionReply]{ctx: ctx}
			r.must(r.send(ctx, r.serving, stream, box))
			return stream.sent[0].GetWatchdogsPaused()
		}
		before := tells(outbox.Message{Beat: 1})
		r.commit(state.PauseFencing{Term: r.serving.Number, Operator: "op"})
		if during, other := tells(outbox.Message{Beat: 2}), tells(outbox.Message{Index: 1}); before || !during || other {
			t.Errorf("before the pause: %v, during it: %v, without a heartbeat: %v", before, during, other)
		}
	})
}

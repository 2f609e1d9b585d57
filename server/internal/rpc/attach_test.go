package rpc

import (
	"context"
	"io"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/outbox"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// lostIndex is beyond the log.
const lostIndex = 1 << 20

// openDoubt makes everything after the present log index count as lost.
func (r *rig) openDoubt() { r.commit(state.OpenDoubt{Term: r.serving.Number + 1000}) }

// seen returns the report of a machine that has seen the log of the present term up to an index.
func (r *rig) seen(index uint64) *gulmv1.MachineSeen {
	p := master.LogPosition(r.snapshot())
	p.Index = index
	return &gulmv1.MachineSeen{Positions: []*gulmv1.LogPosition{p}}
}

func (r *rig) ahead() []string { return r.serving.Doubt.Ahead(r.snapshot()) }

// Each call is judged by the position of its machine, and only the machine's own certificate can report it.
func TestCalls_JudgeTheMachine(t *testing.T) {
	calls := map[string]func(r *rig, as string, own *gulmv1.Attach, seen *gulmv1.MachineSeen) error{
		"login": func(r *rig, as string, own *gulmv1.Attach, seen *gulmv1.MachineSeen) error {
			req := loginOf(own.GetNode(), 2)
			req.Machine = seen
			_, err := r.Login(r.as("node/"+as), req)
			return err
		},
		"logout": func(r *rig, as string, own *gulmv1.Attach, seen *gulmv1.MachineSeen) error {
			_, err := r.Logout(r.as("node/"+as), &gulmv1.LogoutRequest{Session: own.GetSession(), LoginId: own.GetLoginId(), Machine: seen})
			return err
		},
		"attach": func(r *rig, as string, own *gulmv1.Attach, seen *gulmv1.MachineSeen) error {
			return r.Session(&script[gulmv1.SessionReply]{ctx: r.as("node/" + as), in: []*gulmv1.SessionRequest{{Attach: own, Machine: seen}}})
		},
		"heartbeat": func(r *rig, as string, own *gulmv1.Attach, seen *gulmv1.MachineSeen) error {
			_, err := r.talk(as, own, &gulmv1.SessionRequest{Beat: 1, Machine: seen})
			return err
		},
	}
	for name, call := range calls {
		for _, x := range []struct {
			as    string
			index uint64
			ahead []string
		}{{"n1", 1, nil}, {"n1", lostIndex, []string{"n1"}}, {"n2", lostIndex, nil}} {
			withRig(t, func(t *testing.T, r *rig) {
				own := r.login(loginOf("n1", 1))
				r.openDoubt()
				err := call(r, x.as, own, r.seen(x.index))
				if !slices.Equal(r.ahead(), x.ahead) || (err == nil) != (x.index == 1) {
					t.Errorf("%s of %s at index %d: ahead %v, %v", name, x.as, x.index, r.ahead(), err)
				}
			})
		}
	}
}

// The entry that added a node may be lost.
func TestLogin_JudgesAMachineThatTheConfigurationLacks(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		req := loginOf("added", 1)
		req.Machine = r.seen(1)
		_, err := r.Login(r.as("node/added"), req)
		r.wantErr("without lost entries", err, gulmerr.ErrUnknownNode)

		req.Machine = r.seen(lostIndex)
		_, err = r.Login(r.as("node/n1"), req)
		r.wantErr("with another certificate", err, gulmerr.ErrUnknownNode)
		_, err = r.Login(r.as("node/added"), req)
		r.wantErr("with lost entries", err, gulmerr.ErrNotFenced)
		if n, _ := r.model.Node("added"); !r.snapshot().Doubt().Open() || !n.GetAheadOfLog() || !n.GetNoFenceMethod() ||
			!slices.ContainsFunc(r.model.Nodes(), (*gulmv1.Node).GetAheadOfLog) {
			t.Errorf("grants are blocked: %v; %v", r.snapshot().Doubt().Open(), n)
		}

		_, err = r.AcknowledgeFence(r.as("admin/op"), &gulmv1.AcknowledgeFenceRequest{Node: "added", Operator: "op"})
		r.must(err)
		_, err = r.Login(r.as("node/added"), req)
		r.wantErr("after an acknowledgement", err, gulmerr.ErrUnknownNode)
	})
}

func TestReplies_HaveThePositionOfTheirEntry(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		req := loginOf("n1", 1)
		in, err := r.Login(r.as("node/n1"), req)
		r.must(err)
		if want := master.LogPosition(r.snapshot()); !proto.Equal(in.GetPosition(), want) {
			t.Errorf("login at %v, want %v", in.GetPosition(), want)
		}
		for _, try := range []string{"logout", "repeated logout"} {
			out, err := r.Logout(r.as("node/n1"), &gulmv1.LogoutRequest{Session: in.GetSession(), LoginId: req.GetLoginId(), Node: "n1"})
			if want := master.LogPosition(r.snapshot()); err != nil || !proto.Equal(out.GetPosition(), want) {
				t.Errorf("%s at %v (%v), want %v", try, out.GetPosition(), err, want)
			}
		}
		_, err = r.position(r.serving.Number - 1)
		r.wantErr("checked in an earlier term", err, gulmerr.ErrNotMaster)
	})
}

func TestNewestIndex_CoversAPartialEntry(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		for partial, want := range map[bool]uint64{false: 1, true: r.snapshot().Index()} {
			if got := r.newestIndex(&outbox.Message{Index: 1, Beyond: partial}); got != want {
				t.Errorf("index %d, want %d", got, want)
			}
		}
	})
}

func TestAttach_RepeatsMissedGrant(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		a := r.login(loginOf("n1", 1))
		r.hold(a)
		for missed := range 2 {
			a.SeenIndex = r.snapshot().Index() - uint64(missed)
			if sent, err := r.talk("n1", a); err != nil || len(sent[1].GetEvents()) != missed {
				t.Errorf("%v, %v; want %d events", sent, err, missed)
			}
		}
	})
}

func TestAttach_RejectedAfterExpiryOrNewerTerm(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		n1, n2, term := r.login(loginOf("n1", 1)), r.login(loginOf("n2", 1)), r.serving.Number
		r.commit(state.Expire{Term: term, NodeID: member.NodeID{Node: "n1", Incarnation: 1}, Seen: lostIndex})
		_, err := r.talk("n1", n1)
		r.wantErr("expired node", err, gulmerr.ErrNodeExpired)
		_, err = r.talk("n2", n2)
		r.must(err)
		r.commit(state.BeginTerm{Term: term + 1, Server: "lk2"})
		_, err = r.talk("n2", n2)
		r.wantErr("deposed master", err, gulmerr.ErrNotMaster)
	})
}

func TestNextReply_NoIndexWithPartialEntry(t *testing.T) {
	for partial, want := range map[bool]uint64{false: 7, true: 0} {
		if reply, _ := nextReply(&outbox.Message{Index: 7, Beyond: partial}, noNames); reply.GetIndex() != want {
			t.Errorf("index %d, want %d", reply.GetIndex(), want)
		}
	}
}

func TestCalls_JudgeOnlyTheCallersMachine(t *testing.T) {
	attach := func(r *rig, as string, a *gulmv1.Attach) {
		err := r.Session(&script[gulmv1.SessionReply]{ctx: r.as(as), in: []*gulmv1.SessionRequest{{Attach: a, Machine: r.seen(lostIndex)}}})
		r.wantErr("attach", err, gulmerr.ErrNodeExpired)
	}
	for name, x := range map[string]struct {
		call  func(r *rig, own *gulmv1.Attach)
		ahead []string
	}{
		"attach under another name": {func(r *rig, own *gulmv1.Attach) { own.Node = "n2"; attach(r, "node/n1", own) }, []string{"n1"}},
		"attach of a lost session":  {func(r *rig, own *gulmv1.Attach) { own.Session++; attach(r, "node/n1", own) }, []string{"n1"}},
		"login to another cluster": {call: func(r *rig, _ *gulmv1.Attach) {
			req := loginOf("n1", 2)
			req.Cluster, req.Machine = "other", r.seen(lostIndex)
			_, err := r.Login(r.as("node/n1"), req)
			r.wantErr("login", err, gulmerr.ErrWrongCluster)
		}},
		"logout under another name": {call: func(r *rig, own *gulmv1.Attach) {
			reply, err := r.Logout(r.as("node/n2"), &gulmv1.LogoutRequest{Session: own.GetSession() + 1, Node: "n1", Machine: r.seen(lostIndex)})
			if err != nil || reply.GetPosition() != nil {
				r.t.Errorf("logout: %v, %v", reply, err)
			}
		}},
	} {
		withRig(t, func(t *testing.T, r *rig) {
			x.call(r, r.login(loginOf("n1", 1)))
			if !slices.Equal(r.ahead(), x.ahead) {
				t.Errorf("%s: ahead %v", name, r.ahead())
			}
		})
	}
}

func TestAttach_ClearsOnlyWithTheLoginID(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		own := r.login(loginOf("n1", 1))
		r.openDoubt()
		for _, x := range []struct {
			id   byte
			want error
		}{{2, gulmerr.ErrPermission}, {1, nil}} {
			own.LoginId = loginOf("n1", x.id).GetLoginId()
			err := r.Session(&script[gulmv1.SessionReply]{ctx: r.as("node/n1"), in: []*gulmv1.SessionRequest{{Attach: own, Beat: 1, Machine: r.seen(1)}}})
			r.wantErr("attach", err, x.want)
			if waits := r.serving.Doubt.WaitsFor(r.snapshot(), "n1"); waits != (x.want != nil) {
				t.Errorf("login ID %d: the doubt waits for the node: %v", x.id, waits)
			}
		}
	})
}

// The client closes its stream while the doubt is open.
func TestAttach_InDoubtGetsNoResults(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		a := r.login(loginOf("n1", 1))
		r.hold(a)
		r.openDoubt()
		if sent, err := r.talk("n1", a); err != nil || len(sent) != 1 || !sent[0].GetAttached().GetDoubt() {
			t.Errorf("%v, %v", sent, err)
		}
	})
}

func TestSend_ReplyWithoutAnIndexHasTheNewest(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		box := r.cfg.Hub.Attach(r.login(loginOf("n1", 1)).GetSession(), outbox.Message{Index: 1, Beyond: true})
		defer r.cfg.Hub.Detach(box)
		ctx, cancel := context.WithTimeoutCause(t.Context(), time.Millisecond, io.EOF)
		defer cancel()
		stream := &script[gulmv1.SessionReply]{ctx: ctx}
		r.must(r.send(ctx, r.serving, stream, box))
		if len(stream.sent) != 1 || stream.sent[0].GetNewestIndex() != r.snapshot().Index() {
			t.Errorf("%v at index %d", stream.sent, r.snapshot().Index())
		}
	})
}

// slowStream calls a function while it sends.
type slowStream struct {
	script[gulmv1.SessionReply]
	meanwhile func()
}

func (s *slowStream) Send(m *gulmv1.SessionReply) error {
	if m.GetBeat() != 0 {
		s.meanwhile()
	}
	return s.script.Send(m)
}

func TestWaitForGrants_NextDoubtEndsTheStream(t *testing.T) {
	for again, want := range map[bool]error{false: nil, true: gulmerr.ErrUnavailable} {
		withRig(t, func(t *testing.T, r *rig) {
			time.Sleep(2 * r.cfg.Cluster().Expiry()) // no doubt ends earlier in a term
			a := r.login(loginOf("n1", 1))
			a.SeenTerm = r.serving.Number
			found := state.FoundAhead{Term: a.GetSeenTerm(), Machine: state.Machine{Node: "added"}}
			r.commit(found)
			stream := &slowStream{meanwhile: func() {
				over := r.serving.Doubt.Ended()
				r.commit(state.FenceAcknowledged{Term: found.Term, NodeID: member.NodeID{Node: "added"}, Operator: "op"})
				<-over
				if again {
					r.commit(found)
				}
			}}
			_, err := r.waitForGrants(r.as("node/n1"), r.serving, stream, r.cfg.Hub.Attach(a.GetSession(), outbox.Message{Beat: 1}), a)
			r.wantErr("after the first doubt", err, want)
		})
	}
}

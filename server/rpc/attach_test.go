package rpc

import (
	"slices"
	"strings"
	"testing"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/lock"
	"lock_gulmd/server/member"
	"lock_gulmd/server/session"
	"lock_gulmd/server/state"
)

// lostIndex is beyond the log.
const lostIndex = 1 << 20

// openDoubt makes everything after the present log index count as lost.
func (r *rig) openDoubt() { r.commit(state.OpenDoubt{Term: r.cfg.Master.Term() + 1000}) }

// report attaches a session that has seen lost entries, and sends what it holds in two messages.
func (r *rig) report(node string, a *gulmv1.Attach, h *gulmv1.Holdings) error {
	a.SeenTerm, a.SeenIndex = r.cfg.Master.Term(), lostIndex
	last := &gulmv1.Holdings{Last: true, Doubts: h.GetDoubts(), OthersTerm: a.GetSeenTerm(), OthersIndex: h.GetOthersIndex()}
	_, err := r.talk(node, a, &gulmv1.SessionRequest{Holdings: h}, &gulmv1.SessionRequest{Holdings: last})
	return err
}

func holding(id uint64, name string, mode lock.Mode, waits bool) *gulmv1.Holdings {
	return &gulmv1.Holdings{Locks: []*gulmv1.HeldLock{{Lock: id, Lockspace: 1, Name: []byte(name), Mode: gulmv1.Mode(mode), Waits: waits}}}
}

// awaits reports whether the end of the doubt waits for a node.
func (r *rig) awaits(node string) bool {
	return strings.Contains(r.cfg.Master.WaitingForDoubt(r.snapshot()), node)
}

func TestAttach_ComparesHoldings(t *testing.T) {
	for name, c := range map[string]struct {
		held *gulmv1.Holdings
		want error
	}{
		"known lock":         {holding(1, "x", lock.EX, false), nil},
		"lost request":       {holding(1, "y", lock.NL, true), nil},
		"lost lock":          {holding(2, "y", lock.EX, false), gulmerr.ErrUnavailable},
		"other resource":     {holding(1, "y", lock.NL, false), gulmerr.ErrUnavailable},
		"converts elsewhere": {holding(1, "y", lock.PR, true), gulmerr.ErrUnavailable},
		"lost byte range":    {&gulmv1.Holdings{OthersIndex: lostIndex}, gulmerr.ErrUnavailable},
		"entries returned":   {&gulmv1.Holdings{Doubts: []*gulmv1.Doubt{{Term: 1 << 60, Index: 1}}}, gulmerr.ErrUnavailable},
	} {
		withRig(t, func(t *testing.T, r *rig) {
			a := r.login(loginOf("n1", 1))
			r.hold(a)
			r.openDoubt()
			r.wantErr(name, r.report("n1", a, c.held), c.want)
			if r.awaits("n1") != (c.want != nil) {
				t.Errorf("%s: the doubt waits for n1: %v", name, r.awaits("n1"))
			}
		})
	}
}

func TestAttach_LostLockExpiresOnlyOwnNode(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		n1, n2, lost := r.login(loginOf("n1", 1)), r.login(loginOf("n2", 1)), holding(1, "x", lock.EX, false)
		r.wantErr("ended session, no doubt", r.refuseNode(r.as("node/n2"), &gulmv1.Attach{Node: "n2", Session: 77}, "x"), gulmerr.ErrNodeExpired)
		r.openDoubt()
		r.must(r.report("n2", n2, &gulmv1.Holdings{}))

		r.wantErr("lost session of another node", r.report("n1", &gulmv1.Attach{Node: "n2", Session: 77}, lost), gulmerr.ErrPermission)
		n1.Node = "n2"
		r.wantErr("own session under another name", r.report("n1", n1, lost), gulmerr.ErrUnavailable)
		if r.awaits("n2") {
			t.Error("n2 is expired on the word of n1")
		}
		r.wantErr("own lost session", r.report("n2", &gulmv1.Attach{Node: "n2", Session: 77}, lost), gulmerr.ErrUnavailable)
		if !r.awaits("n2") {
			t.Error("n2 keeps a lost lock")
		}
	})
}

// An application whose login is lost is accounted for by its own node: by itself, or by its node daemon.
func TestAttach_WhoAccountsForLostSession(t *testing.T) {
	for who, counts := range map[string]bool{"n1": true, "n2": false, "daemon": true, "application": false} {
		withRig(t, func(t *testing.T, r *rig) {
			daemon := r.login(loginOf("n1", 1))
			sessions := map[string]*gulmv1.Attach{"daemon": daemon, "application": r.login(programOf(daemon))}
			r.openDoubt()
			r.cfg.Master.SetPrograms(daemon.GetSession(), []uint64{77})
			for name, a := range sessions {
				m := &gulmv1.SessionRequest{}
				if name == who {
					m.Vouch = &gulmv1.Vouch{Left: &gulmv1.Position{}, Programs: []*gulmv1.ProgramSeen{{Session: 77, Seen: &gulmv1.Position{}}}}
				}
				_, err := r.talk("n1", a, m)
				r.must(err)
			}
			if sessions[who] == nil {
				r.wantErr(who, r.report(who, &gulmv1.Attach{Node: "n1", Session: 77}, &gulmv1.Holdings{}), gulmerr.ErrNoSession)
			}
			if r.awaits("n1") == counts {
				t.Errorf("the word of %s counts: %v", who, !counts)
			}
		})
	}
}

// What an application leaves to its successor may be among the lost entries.
func TestLogout_KeptLocksStayInDoubt(t *testing.T) {
	for _, keeps := range []bool{false, true} {
		withRig(t, func(t *testing.T, r *rig) {
			daemon := r.login(loginOf("n1", 1))
			a := r.login(programOf(daemon))
			r.openDoubt()
			r.cfg.Master.SetPrograms(daemon.GetSession(), []uint64{a.GetSession()})
			r.must(r.report("n1", daemon, &gulmv1.Holdings{}))
			_, err := r.Logout(r.as("node/n1"), &gulmv1.LogoutRequest{Session: a.GetSession(), LoginId: a.GetLoginId(), Ended: keeps})
			if err != nil || r.awaits("n1") != keeps {
				t.Errorf("locks are kept: %v; the doubt waits: %v; %v", keeps, r.awaits("n1"), err)
			}
		})
	}
}

func TestAttach_InDoubtAsksAfterPartialEntry(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		a := r.login(loginOf("n1", 1))
		r.openDoubt()
		inDoubt := func(m *gulmv1.SessionReply) bool { return m.GetAttached().GetDoubt() }
		for _, partial := range []bool{false, true} {
			a.SeenTerm, a.SeenIndex, a.SeenMore = r.cfg.Master.Term(), 1, partial
			sent, err := r.talk("n1", a, &gulmv1.SessionRequest{Holdings: &gulmv1.Holdings{Last: true}})
			if err != nil || sent[0].GetReport() != partial || !slices.ContainsFunc(sent, inDoubt) {
				t.Errorf("has seen part of an entry: %v; %v, %v", partial, sent, err)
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

// After a loss, request numbers are used again. Their replies must be kept until they are confirmed again.
func TestAttach_LostRequestsAreNotConfirmed(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		a := r.login(loginOf("n1", 1))
		a.Confirmed = 1
		join := &gulmv1.SessionRequest{Requests: []*gulmv1.Request{{Seq: 1, Op: gulmv1.Op_OP_JOIN, Name: []byte("fs")}}}
		for try := range 2 {
			sent, err := r.talk("n1", a, join)
			if err != nil || len(sent[len(sent)-1].GetReplies()) != 1 {
				t.Errorf("try %d: %v, %v", try, sent, err)
			}
		}
	})
}

func TestAttach_RejectedAfterExpiryOrNewerTerm(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		n1, n2, term := r.login(loginOf("n1", 1)), r.login(loginOf("n2", 1)), r.cfg.Master.Term()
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
		if reply, _ := nextReply(&session.Message{Index: 7, Beyond: partial}, noNames); reply.GetIndex() != want {
			t.Errorf("index %d, want %d", reply.GetIndex(), want)
		}
	}
}

package rpc

import (
	"bytes"
	"context"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/codec"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// The configuration of another server may be older than the master's, which must judge a machine that has run.
func TestAdmitLogin_OtherServerRejectsOnlyAMachineThatHasNotRun(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		seen := r.seen(1)
		r.endTerm()
		for _, x := range []struct {
			node      string
			machine   *gulmv1.MachineSeen
			takesOver bool
			want      error
		}{
			{"added", nil, false, gulmerr.ErrUnknownNode},
			{"added", nil, true, gulmerr.ErrNotMaster},
			{"added", seen, false, gulmerr.ErrNotMaster},
			{"added", &gulmv1.MachineSeen{Unknown: true}, false, gulmerr.ErrNotMaster},
			{"n1", nil, false, gulmerr.ErrNotMaster},
		} {
			req := loginOf(x.node, 1)
			req.Machine, req.TakesOver = x.machine, x.takesOver
			_, err := r.admitLogin(r.as("node/"+x.node), req)
			r.wantErr(req.String(), err, x.want)
		}
	})
}

func TestLogin_MachineThatIsAheadCannotHideItsPosition(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		r.commit(state.FoundAhead{Term: r.serving.Number, Machine: state.Machine{Node: "added"}})
		_, err := r.Login(r.as("node/added"), loginOf("added", 1))
		r.wantErr("login", err, gulmerr.ErrNotFenced)
	})
}

func TestLogin_RecordsTheJobAndTheEndOfAWithdrawal(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		req := loginOf("n1", 1)
		req.Job = gulmv1.JobWait(member.JobWaitLimited)
		number := r.login(req).GetSession()
		r.commit(state.PauseFencing{Term: r.serving.Number, Operator: "op"})
		req.WatchdogUse = gulmv1.WatchdogUse(member.WatchdogPausing)
		reply, err := r.Login(r.as("node/n1"), req)
		r.must(err)
		req.WatchdogUse, req.WatchdogMs, req.EndsWithdrawal = gulmv1.WatchdogUse(member.WatchdogAlways), 5000, reply.GetWatchdog().GetWithdrawal()
		r.login(req)
		if s, _ := r.snapshot().Members().Session(number); s.Job != member.JobWaitLimited || s.Withdrawal != 0 || s.Watchdog.ResetMs != 5000 {
			t.Errorf("%+v", s)
		}
	})
}

func TestCheckNode_KnowsANodeThatOnlyTheStateHas(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		r.wantErr("before its login", r.checkNode("other"), gulmerr.ErrUnknownNode)
		r.commit(state.Login{LoginRequest: member.LoginRequest{Node: "other", BootID: "boot", LoginID: member.LoginID{1}}})
		r.wantErr("after its login", r.checkNode("other"), nil)
	})
}

func TestLogout_OfAnEndedSessionNeedsTheMasterButNoEntry(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		ctx, req, before := r.as("node/n2"), &gulmv1.LogoutRequest{Session: 99, Node: "n1"}, r.snapshot().Index()
		if _, err := r.Logout(ctx, req); err != nil || r.snapshot().Index() != before {
			t.Errorf("%v, the log has grown from %d to %d", err, before, r.snapshot().Index())
		}
		synctest.Wait()
		_, err := r.Logout(askedContext{ctx, sync.OnceFunc(r.endTerm)}, req)
		r.wantErr("at the end of the term", err, gulmerr.ErrNotMaster)
	})
}

// The silent server would stay logged in, and get the machine fenced.
func TestLogout_DoesNotLeaveASilentServerBehind(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		a := r.login(loginOf("lk2", 1))
		r.commit(state.ServerEntered{Server: "lk2", BootID: "boot"})
		req := &gulmv1.LogoutRequest{Session: a.GetSession(), LoginId: a.GetLoginId()}
		hasty, cancel := context.WithTimeout(r.as("node/lk2"), time.Millisecond)
		defer cancel()
		_, err := r.Logout(hasty, req)
		synctest.Wait()
		if _, stays := r.snapshot().Members().Session(a.GetSession()); err == nil || !stays {
			t.Errorf("%v; the session stays: %v", err, stays)
		}
		_, err = r.Logout(r.as("node/lk2"), req)
		if n := r.nodeState("lk2"); err != nil || n.State != member.LoggedOut {
			t.Errorf("%v; the node is %v", err, n.State)
		}
	})
}

func TestAttach_SessionOfALockServerSaysNothingAboutItsMachine(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		number, _ := r.snapshot().Members().ServerSession("lk1")
		id := member.ServerLogin()
		first := &gulmv1.SessionRequest{Attach: &gulmv1.Attach{Session: number.Number, LoginId: id[:]}, Machine: r.seen(lostIndex)}
		r.wantErr("attach", r.Session(&script[gulmv1.SessionReply]{ctx: r.as("node/lk1"), in: []*gulmv1.SessionRequest{first}}), gulmerr.ErrPermission)
		if len(r.ahead()) > 0 {
			t.Errorf("ahead: %v", r.ahead())
		}
	})
}

func TestAttach_CheckOfTheMachineDoesNotHideTheEarlierRelease(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		s := r.snapshot()
		s.Members().RestoreMigrated(1)
		var image bytes.Buffer
		r.must(codec.WriteSnapshot(&image, s))
		r.must(r.cfg.Machine.Restore(&image))

		a := r.login(loginOf("n1", 1))
		_, err := r.talk("n1", a)
		r.must(err)
		a.Node = ""
		_, err = r.talk("n1", a)
		r.wantErr("without a node", err, gulmerr.ErrVersion)
	})
}

func TestSpeaksFor_NeedsAPossibleName(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		longest := strings.Repeat("n", member.MaxNodeName)
		for node, want := range map[string]bool{"": false, longest: true, longest + "n": false} {
			if speaksFor(r.as("admin/op"), node) != want {
				t.Errorf("a name of %d bytes: %v", len(node), !want)
			}
		}
	})
}

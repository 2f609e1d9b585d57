package rpc

import (
	"bytes"
	"slices"
	"testing"

	"lock_gulmd/ccs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/codec"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/retained"
)

func TestLogin_Rejections(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		r.login(loginOf("n1", 1))
		for _, c := range []struct {
			node   string
			change func(*gulmv1.LoginRequest)
			want   error
		}{
			{"n1", func(req *gulmv1.LoginRequest) { req.Cluster = "other" }, gulmerr.ErrWrongCluster},
			{"n1", func(req *gulmv1.LoginRequest) { req.Node = "n2" }, gulmerr.ErrPermission},
			{"n1", func(req *gulmv1.LoginRequest) { req.Node = "web" }, gulmerr.ErrPermission},
			{"n1", func(req *gulmv1.LoginRequest) { req.LoginId = []byte{1} }, gulmerr.ErrInvalid},
			{"n1", func(req *gulmv1.LoginRequest) { req.BootId = "other" }, gulmerr.ErrStaleIncarnation},
			{"removed", func(*gulmv1.LoginRequest) {}, gulmerr.ErrUnknownNode},
		} {
			req := loginOf(c.node, 2)
			c.change(req)
			_, err := r.Login(r.as("node/"+c.node), req)
			r.wantErr(req.String(), err, c.want)
		}
	})
}

func TestLogin_NeedsFenceMethod(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		config := *r.cfg.Cluster()
		config.Nodes = slices.Clone(config.Nodes)
		r.cfg.Cluster = func() *ccs.Config { return &config }
		n, _ := config.Node("lk1")
		n.Methods = nil
		_, err := r.Login(r.as("node/lk1"), loginOf("lk1", 1))
		r.wantErr("login without a method", err, gulmerr.ErrBadConfig)
		r.login(loginOf("n1", 1))
	})
}

// A copy of a running virtual machine looks like a reboot.
func TestLogin_DoesNotReplaceLiveNode(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		req := loginOf("n1", 1)
		req.Hardware = "uuid=1"
		r.hold(r.login(req))
		req.BootId, req.Replaces = "other", 1
		_, err := r.Login(r.as("node/n1"), req)
		r.wantErr("second boot", err, gulmerr.ErrStaleIncarnation)
	})
}

func TestLogin_RecordsWhatLimitsProofs(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		contained := loginOf("n2", 1)
		contained.Container = true
		r.login(contained)
		r.login(loginOf("n1", 1))
		r.login(loginOf("web", 1))
		r.commit(state.ServerLeft{Server: "lk1"})
		_, err := r.Enter(r.as("server/lk1"), &gulmv1.EnterRequest{Server: "lk1", BootId: "boot", Container: true})
		r.must(err)
		want := map[string]member.SessionFlags{"n2": member.Container, "web": member.Unfenced, "lk1": member.Server | member.Container}
		for _, s := range r.snapshot().Members().Sessions() {
			if s.Flags != want[s.Node] {
				t.Errorf("%s has flags %#x, want %#x", s.Node, s.Flags, want[s.Node])
			}
		}
	})
}

func TestLogin_ApplicationHasExpiryOfDaemon(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		id := member.LoginID{1}
		daemon := r.commit(state.Login{LoginRequest: member.LoginRequest{Node: "n1", BootID: "boot", LoginID: id, Expiry: 60_000}}).Login
		reply, err := r.Login(r.as("node/n1"), programOf(&gulmv1.Attach{Node: "n1", Session: daemon.Number, LoginId: id[:]}))
		if err != nil || reply.GetExpiryMs() != daemon.Expiry {
			t.Errorf("expiry %d ms, want %d: %v", reply.GetExpiryMs(), daemon.Expiry, err)
		}
	})
}

// A node daemon that hears of no orphans counts as idle, and its watchdog does not reset the machine.
func TestLogout_ReportsOrphans(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		a := r.login(programOf(r.login(loginOf("n1", 1))))
		r.hold(a)
		for _, node := range []string{"n1", "n1", "", "n2"} {
			reply, err := r.Logout(r.as("node/n1"), &gulmv1.LogoutRequest{Session: a.GetSession(), LoginId: a.GetLoginId(), Node: node, Ended: true})
			if err != nil || reply.GetNoOrphans() != (node == "n2") {
				t.Errorf("node %q has no orphans: %v, %v", node, reply.GetNoOrphans(), err)
			}
		}
	})
}

func TestLogin_WaitsForMajorityAfterRecovery(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		a := r.login(loginOf("n1", 1))
		r.openDoubt()
		s := r.snapshot()
		s.Doubt().FormerServers = []string{"lk1", "lk2", "lk3"}
		var image bytes.Buffer
		r.must(codec.WriteSnapshot(&image, s))
		r.must(r.cfg.Machine.Restore(&image))

		_, err := r.Login(r.as("node/n2"), loginOf("n2", 1))
		r.wantErr("login", err, gulmerr.ErrNoQuorum)
		_, err = r.talk("n1", a)
		r.wantErr("attach", err, gulmerr.ErrNoQuorum)
	})
}

func TestLogin_RecordsPromisedExpiry(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		reply, err := r.Login(r.as("node/n1"), loginOf("n1", 1))
		r.must(err)
		s, _ := r.snapshot().Members().Session(reply.GetSession())
		if want := r.cfg.Cluster().Expiry().Milliseconds(); s.Expiry != want || reply.GetExpiryMs() != want {
			t.Errorf("recorded %d ms, promised %d ms, want %d", s.Expiry, reply.GetExpiryMs(), want)
		}
	})
}

// If the entry with the longer time is lost, the next master ends the lease on time.
func TestLogin_RaisesNoExpiryBeyondALease(t *testing.T) {
	for lease, want := range map[uint32]int64{4000: 4000, 9000: 6000} {
		withRig(t, func(t *testing.T, r *rig) {
			req := loginOf("n1", 1)
			login := state.Login{LoginRequest: member.LoginRequest{Node: "n1", BootID: "boot", LoginID: member.LoginID(req.GetLoginId()), Expiry: 3000}}
			a := &gulmv1.Attach{Node: "n1", Session: r.commit(login).Login.Number, LoginId: req.GetLoginId()}
			r.ask(a, state.Request{Op: state.OpJoin, Name: []byte("jobs"), Policy: retained.PolicyLease, Lease: lease})
			if reply, err := r.Login(r.as("node/n1"), req); reply.GetExpiryMs() != want {
				t.Errorf("lease %d: a repeated login is told %d ms, want %d: %v", lease, reply.GetExpiryMs(), want, err)
			}

			s := r.snapshot()
			s.Members().RaiseExpiry("n1", 6000) // as an entry from below level 5 has done
			var image bytes.Buffer
			r.must(codec.WriteSnapshot(&image, s))
			r.must(r.cfg.Machine.Restore(&image))
			sent, err := r.talk("n1", a)
			if len(sent) == 0 || sent[0].GetAttached().GetExpiryMs() != want {
				t.Errorf("lease %d: a new stream is told %v, want %d ms: %v", lease, sent, want, err)
			}
			a.ExpiryMs = 6000
			if sent, err = r.talk("n1", a); len(sent) == 0 || sent[0].GetAttached().GetExpiryMs() != 6000 {
				t.Errorf("lease %d: a node that has the longer time already is told %v: %v", lease, sent, err)
			}
		})
	}
}

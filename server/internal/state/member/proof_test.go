package member

import (
	"testing"

	"lock_gulmd/proto/names"
	"lock_gulmd/server/internal/state/reason"
)

// trial is a registry that begins with session 1 of node a.
type trial struct {
	Registry
	t *testing.T
	a NodeID
}

func loginAs(node string, id byte) LoginRequest {
	return LoginRequest{Node: node, BootID: "boot1", LoginID: LoginID{id}, Hardware: "uuid=1", Expiry: 6000}
}

func newTrial(t *testing.T) *trial {
	r := &trial{t: t, a: NodeID{"a", 1}}
	r.enter(loginAs("a", 1), reason.None)
	return r
}

func (r *trial) want(got, want reason.Reason) {
	r.t.Helper()
	if got != want {
		r.t.Fatalf("got %q, want %q", got, want)
	}
}

func (r *trial) enter(req LoginRequest, want reason.Reason) Session {
	r.t.Helper()
	s, why := r.Login(req, 1, 0, 0)
	r.want(why, want)
	return s
}

// fence expires and fences node a, after attempts whose ends are not reported.
func (r *trial) fence(as FenceState, open ...Attempt) {
	r.t.Helper()
	r.Expire(r.a, 1, "silent", 0)
	for _, a := range open {
		r.want(r.StartAttempt(r.a, a), reason.None)
	}
	_, why := r.SettleFence(r.a, as, "test", 0)
	r.want(why, reason.None)
}

func TestReboot_NeedsSameMachineAndNewBoot(t *testing.T) {
	for name, change := range map[string]func(*LoginRequest){
		"reboot":        func(*LoginRequest) {},
		"same boot":     func(req *LoginRequest) { req.BootID = "boot1" },
		"container":     func(req *LoginRequest) { req.Flags = Container },
		"other machine": func(req *LoginRequest) { req.Hardware = "uuid=2" },
	} {
		r, req := newTrial(t), loginAs("a", 2)
		req.BootID, req.Replaces = "", 1
		if _, proved := r.Rebooted(req); proved {
			t.Error("a login without a boot ID proves a reboot")
		}
		req.BootID = "boot2"
		change(&req)
		_, endsFence := r.Rebooted(req)
		freesOrphans := r.node("a").HasRebooted(&req)
		r.fence(FenceSucceeded)
		r.enter(req, reason.None)
		if want, unfences := name == "reboot", r.node("a").Fence.Rebooted; endsFence != want || freesOrphans != want || unfences != want {
			t.Errorf("%s ends the fence: %v, frees orphans: %v, restores access: %v", name, endsFence, freesOrphans, unfences)
		}
	}
}

func TestAttempt_LoginWaitsForEachEnd(t *testing.T) {
	r, first, second := newTrial(t), Attempt{Start: 1}, Attempt{Start: 2}
	r.fence(FenceSucceeded, first, second)
	r.want(r.CorrectAttempt(NodeID{"a", 2}, first), reason.NotPending)
	r.want(r.CorrectAttempt(r.a, Attempt{Start: 3}), reason.NotPending)
	r.want(r.CorrectAttempt(r.a, Attempt{Start: 1, Device: "other"}), reason.NotPending)
	r.want(r.CorrectAttempt(r.a, first), reason.None)
	r.enter(loginAs("a", 2), reason.Unsettled)
	r.want(r.CorrectAttempt(r.a, second), reason.None)
	r.enter(loginAs("a", 2), reason.None)
}

func TestAttempt_UnlistedOneStillBlocksLogin(t *testing.T) {
	r := newTrial(t)
	r.fence(FenceSucceeded, make([]Attempt, MaxAttempts+1)...)
	for range MaxAttempts {
		r.want(r.CorrectAttempt(r.a, Attempt{}), reason.None)
	}
	r.enter(loginAs("a", 2), reason.Unsettled)
}

func TestAttempt_EndsOnlyByItsOwnReport(t *testing.T) {
	for device, want := range map[string]reason.Reason{"pdu": reason.None, "bmc": reason.Unsettled} {
		r := newTrial(t)
		r.Expire(r.a, 1, "silent", 0)
		r.StartAttempt(r.a, Attempt{Device: "pdu"})
		r.NoteAttempt(r.a, Attempt{Device: device})
		r.SettleFence(r.a, FenceSucceeded, "test", 0)
		r.enter(loginAs("a", 2), want)
	}
}

func TestLogin_RepeatKeepsLongerExpiry(t *testing.T) {
	for asked, want := range map[int64]int64{1000: 6000, 9000: 9000} {
		req := loginAs("a", 1)
		req.Expiry = asked
		if got := newTrial(t).enter(req, reason.None).Expiry; got != want {
			t.Errorf("expiry %d, want %d", got, want)
		}
	}
}

func TestLogin_ProgramNeedsLiveDaemonOfItsNode(t *testing.T) {
	r, server := newTrial(t), loginAs("a", 0)
	server.LoginID, server.Flags = ServerLogin(), Server
	behind := func(daemon uint64) LoginRequest {
		req := loginAs("a", 10+byte(daemon))
		req.Program.Daemon = daemon
		return req
	}
	for _, req := range []LoginRequest{loginAs("b", 1), server, behind(1)} {
		r.enter(behind(r.enter(req, reason.None).Number), reason.NoSession)
	}
	r.enter(behind(77), reason.NoSession)
}

func TestWatchdog_CoversOnlyItsOwnSessions(t *testing.T) {
	r, idle := newTrial(t), loginAs("a", 1)
	if !r.IsUnseen(&Session{Node: "a"}) {
		t.Error("a session without a node daemon counts as seen")
	}
	idle.Watchdog, idle.WatchdogUse = names.Watchdog{ResetMs: 5000}, WatchdogFeedIdle
	r.enter(idle, reason.None)
	for daemon, want := range map[uint64]bool{1: false, 2: true} {
		if got := r.IsUnseen(&Session{Node: "a", Program: Program{Daemon: daemon}}); got != want {
			t.Errorf("program of session %d is unseen: %v", daemon, got)
		}
	}
	if own, other := r.Guard(r.a).Timeout, r.Guard(NodeID{"b", 1}).Timeout; own != 5000 || other != 0 {
		t.Errorf("watchdog of a: %d ms, of b: %d ms", own, other)
	}
}

func TestPowerOn_SettlesAfterEveryAttempt(t *testing.T) {
	r, feed := newTrial(t), Feed{"power", "pdu"}
	r.OwePowerOn("a", []Feed{feed}, 0)
	r.want(r.StartPowerOn(NodeID{"a", 2}, feed, 50), reason.NotPending)
	r.want(r.StartPowerOn(r.a, feed, 50), reason.None) // its end is never reported
	for _, late := range []int64{0, 70} {
		r.want(r.StartPowerOn(r.a, feed, 60), reason.None)
		r.want(r.EndPowerOn(r.a, 60, late, Attempt{}), reason.None)
		if got := r.node("a").Ledger.PowerOn.Settles(); got != max(50, late) {
			t.Errorf("settles at %d, want %d", got, max(50, late))
		}
	}
}

func TestPowerOn_OnlyAfterSuccessfulFence(t *testing.T) {
	for _, as := range []FenceState{FenceSucceeded, FenceAcknowledged, FenceLeaseEnded} {
		r := newTrial(t)
		r.OwePowerOn("a", []Feed{{"power", "pdu"}}, 0)
		r.fence(as)
		if due := r.node("a").PowerOnDue(); due != (as == FenceSucceeded) {
			t.Errorf("fence state %d: power-on is due: %v", as, due)
		}
	}
}

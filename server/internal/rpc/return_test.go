package rpc

import (
	"strings"
	"testing"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
)

// silenceLeased logs in the node daemon of web and an application with a lease, and expires the node revocably.
func (r *rig) silenceLeased() (daemon, program *gulmv1.Attach) { return r.silenceLeasedOn("") }

// silenceLeasedOn is silenceLeased for a machine that names its hardware.
func (r *rig) silenceLeasedOn(hardware string) (daemon, program *gulmv1.Attach) {
	login := loginOf("web", 1)
	login.Unimportant, login.Hardware = true, hardware
	daemon = r.login(login)
	req := programOf(daemon)
	req.Program.OnEnd = gulmv1.ProgramEnd(member.ReleaseLocks)
	program = r.login(req)
	r.ask(program, state.Request{Op: state.OpJoin, Name: []byte("app"), Policy: retained.PolicyLease, Lease: 60_000})
	r.commit(state.Expire{Term: r.serving.Number, NodeID: member.NodeID{Node: "web", Incarnation: 1}, Seen: lostIndex, Revocable: true})
	return daemon, program
}

func TestReturn_OnlyTheNodeDaemonEndsTheExpiry(t *testing.T) {
	for name, call := range map[string]func(r *rig, as string, a *gulmv1.Attach) error{
		"attach": func(r *rig, as string, a *gulmv1.Attach) error {
			_, err := r.talk(as, a)
			return err
		},
		"logout": func(r *rig, as string, a *gulmv1.Attach) error {
			_, err := r.Logout(r.as("node/"+as), &gulmv1.LogoutRequest{Session: a.GetSession(), LoginId: a.GetLoginId()})
			return err
		},
	} {
		withRig(t, func(t *testing.T, r *rig) {
			daemon, program := r.silenceLeased()
			r.wantErr(name+" of an application", call(r, "web", program), gulmerr.ErrUnavailable)
			r.wantErr(name+" with another certificate", call(r, "n2", daemon), gulmerr.ErrPermission)
			r.wantErr(name+" of another process", call(r, "web", &gulmv1.Attach{Session: daemon.GetSession()}), gulmerr.ErrPermission)
			if !r.snapshot().MayReturn("web") {
				t.Errorf("%s: the expiry has ended", name)
			}
			want := map[string]error{"logout": gulmerr.ErrInUse}[name] // its application is still logged in
			r.wantErr(name+" of the node daemon", call(r, "web", daemon), want)
			if n := r.nodeState("web"); n.State != member.LoggedIn {
				t.Errorf("%s: the node is %v", name, n.State)
			}
		})
	}
}

// Each attempt would cost a log entry, and count as a sign of life.
func TestReturn_IsNotTriedDuringADoubt(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		daemon, _ := r.silenceLeased()
		r.openDoubt()
		before := r.snapshot().Index()
		r.must(r.returnNode(r.as("node/web"), r.serving, daemon.GetSession(), daemon.GetLoginId()))
		if after := r.snapshot().Index(); after != before {
			t.Errorf("the log has grown from %d to %d", before, after)
		}
	})
}

func TestLogin_OfAnotherBootIsToldWhatItWaitsFor(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.silenceLeased()
		r.login(loginOf("n1", 1))
		r.commit(state.Expire{Term: r.serving.Number, NodeID: member.NodeID{Node: "n1", Incarnation: 1}, Seen: lostIndex})
		for node, want := range map[string]string{"web": "it may log in after", "n1": "not fenced yet"} {
			req := loginOf(node, 2)
			req.BootId = "other"
			_, err := r.Login(r.as("node/"+node), req)
			if r.wantErr(node, err, gulmerr.ErrNotFenced); err != nil && !strings.Contains(err.Error(), want) {
				t.Errorf("%v, want %q", err, want)
			}
		}
	})
}

func TestLogin_IsOfferedARebootOnlyIfThatIsAProof(t *testing.T) {
	for hardware, offered := range map[string]bool{"": false, "uuid=1": false, "uuid=1 mac=2": true} {
		withRig(t, func(t *testing.T, r *rig) {
			r.silenceLeasedOn(hardware)
			req := loginOf("web", 2)
			req.BootId = "other"
			_, err := r.Login(r.as("node/web"), req)
			if r.wantErr("login", err, gulmerr.ErrNotFenced); err != nil && strings.Contains(err.Error(), "reboot") != offered {
				t.Errorf("hardware %q: %v", hardware, err)
			}
		})
	}
}

func TestEvents_DenialAtAnExpiryAsksToTryAgain(t *testing.T) {
	for why, want := range map[reason.Reason]string{reason.NodeExpired: "UNAVAILABLE", reason.TimedOut: reason.TimedOut.String()} {
		if got := eventsToWire([]lock.Event{{Kind: lock.EventDenied, Reason: why}})[0].GetReason(); got != want {
			t.Errorf("%v is sent as %s", why, got)
		}
	}
}

package arrival

import (
	"testing"
	"time"

	"lock_gulmd/proto/host"
	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/state"
)

// loginUnheard logs in a session that has given this master no sign of life.
func (r *rig) loginUnheard(node string) uint64 {
	return r.Apply(state.Login{LoginRequest: r.Request(node, "boot")}).Login.Number
}

// awaitNodes gives the nodes time to come back.
func (r *rig) awaitNodes() {
	r.Apply(state.BeginTerm{Term: r.Number, Server: r.Server, Await: time.Hour.Milliseconds()})
}

func TestBegin_WhenNodesGetTimeToBoot(t *testing.T) {
	const never, lately, longAgo = 0, time.Second, 2 * rigtest.Expiry
	for name, x := range map[string]struct {
		masterSeen time.Duration
		// doubt is "new" or "inherited".
		doubt                       string
		stayedUp, firstFailed, want bool
	}{
		"a start":                        {masterSeen: never, want: true},
		"a failover":                     {masterSeen: lately},
		"a long outage":                  {masterSeen: longAgo, want: true},
		"the first leader has failed":    {masterSeen: lately, firstFailed: true, want: true},
		"a crash":                        {masterSeen: never, stayedUp: true, want: true},
		"a crash that opens a doubt":     {masterSeen: never, stayedUp: true, doubt: "new", want: true},
		"a crash during a doubt":         {masterSeen: never, stayedUp: true, doubt: "inherited"},
		"a start during a doubt":         {masterSeen: never, doubt: "inherited", want: true},
		"a slow failover during a doubt": {masterSeen: longAgo, doubt: "inherited"},
	} {
		onRig(t, 1, func(r *rig) {
			r.Config.Lock.FenceStartDelay, r.masterSeen = time.Hour, time.Time{}
			if x.masterSeen != never {
				r.masterSeen = r.Began.Add(-x.masterSeen)
			}
			if term, opens := map[string]uint64{"inherited": r.Number, "new": r.Number + 2}[x.doubt]; opens {
				r.Apply(state.OpenDoubt{Term: term})
			}
			r.Number += 2
			firstTerm := r.Number
			if x.firstFailed {
				firstTerm--
			}
			r.Want(name, r.Begin(r.State(), firstTerm, x.stayedUp) == time.Hour, x.want)
		})
	}
}

func TestAwaited_PreviousMasterOnlyAfterAnotherStart(t *testing.T) {
	for _, started := range []bool{false, true} {
		onRig(t, 1, func(r *rig) {
			r.loginUnheard("lk1")
			r.awaitNodes()
			r.Config.Lock.FenceStartDelay = time.Hour
			masterSeen := time.Now()
			if started {
				masterSeen = time.Time{}
			}
			next := New(r.Term, masterSeen)
			next.Begin(r.State(), 0, false)
			r.Want("awaited", next.Awaited(r.State())["lk1"], started)
		})
	}
}

func TestAwaited_UntilALoginNeedsTheFence(t *testing.T) {
	for name, x := range map[string]struct {
		bootID, hardware            string
		expired, untrusted, awaited bool
	}{
		"a reboot":                         {bootID: "next boot", hardware: "n1", awaited: true},
		"an untrusted reboot":              {bootID: "next boot", hardware: "n1", untrusted: true},
		"another machine":                  {bootID: "next boot", hardware: "other"},
		"another machine with its boot ID": {bootID: "boot", hardware: "other"},
		"another process":                  {bootID: "boot", hardware: "n1", awaited: true},
		"the expired boot":                 {bootID: "boot", hardware: "n1", expired: true},
	} {
		onRig(t, 1, func(r *rig) {
			r.Settings.TrustReboot = !x.untrusted
			r.loginUnheard("n1")
			if x.expired {
				r.Expire("n1")
			}
			r.awaitNodes()
			awaited := func() bool { return r.Awaited(r.State())["n1"] }
			r.Want(name+": before the login", awaited(), true)
			req := r.Request("n1", x.bootID)
			req.Hardware = host.NamedHardware(x.hardware)
			r.Want(name+": replaces", r.Replaces(req, ""), uint64(0))
			r.Want(name, awaited(), x.awaited)
			time.Sleep(claimPeriod + time.Second)
			r.Want(name+": after it has given up", awaited(), true)
		})
	}
}

// The lock server may answer from a new boot, whose login proves the reboot.
func TestAwaited_AnswerOfAnExpiredServerDoesNotEndIt(t *testing.T) {
	for _, expired := range []bool{false, true} {
		onRig(t, 1, func(r *rig) {
			r.Enter("n1")
			if expired {
				r.Expire("n1")
			}
			r.awaitNodes()
			r.Beats.RecordContact("n1", r.Sessions("n1")[0], time.Now())
			r.Want("awaited", r.Awaited(r.State())["n1"], expired)
		})
	}
}

func TestNodesBack_NeedsALivingSessionThatUsesLocks(t *testing.T) {
	for name, prepare := range map[string]func(*rig){
		"heard":   func(r *rig) { r.Holder("n1") },
		"unheard": func(r *rig) { r.loginUnheard("n1") },
		"expired": func(r *rig) { r.Fail("n1") },
		"server":  func(r *rig) { r.Enter("n1"); r.Beats.RecordContact("n1", r.Sessions("n1")[0], time.Now()) },
	} {
		onRig(t, 1, func(r *rig) {
			prepare(r)
			r.Want(name+": at once", r.NodesBack(r.State()), false)
			time.Sleep(ReturnGrace + time.Second)
			r.Want(name, r.NodesBack(r.State()), name == "heard")
		})
	}
}

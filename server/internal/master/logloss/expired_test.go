package logloss

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/retained"
)

// expiredUnder logs a node in under a policy, and expires it.
func (r *rig) expiredUnder(node string, policy retained.Policy) (session uint64) {
	session = r.Login(node)
	r.Join(session, policy, map[retained.Policy]time.Duration{retained.PolicyLease: time.Hour}[policy])
	r.Expire(node)
	return session
}

// loginOf returns the login that the process of a session repeats.
func (r *rig) loginOf(session uint64, seen *gulmv1.MachineSeen) *gulmv1.LoginRequest {
	x, _ := r.State().Members().Session(session)
	return &gulmv1.LoginRequest{Node: x.Node, BootId: r.Record(x.Node).BootID, LoginId: x.LoginID[:], Machine: seen}
}

// reports takes the result of a call of an expired node, which may be told to call again.
func (r *rig) reports(err error) {
	if !errors.Is(err, gulmerr.ErrUnavailable) {
		r.Must(err)
	}
}

func TestExpired_ReportsWithItsRejectedCalls(t *testing.T) {
	type call struct {
		policy retained.Policy
		after  time.Duration
		seen   *gulmv1.MachineSeen
	}
	for name, change := range map[string]func(*rig, *call){
		"lease":       func(*rig, *call) {},
		"manual":      func(_ *rig, c *call) { c.policy = retained.PolicyManual },
		"fence":       func(_ *rig, c *call) { c.policy = retained.PolicyFence },
		"early":       func(_ *rig, c *call) { c.after = rigtest.Expiry / 2 },
		"unknown":     func(_ *rig, c *call) { c.seen.Unknown = true },
		"no position": func(_ *rig, c *call) { c.seen = nil },
		"ahead":       func(_ *rig, c *call) { c.seen.Positions[0].Index = lostIndex },
	} {
		for _, by := range []string{"attach", "login", "another boot"} {
			onRig(t, 1, func(r *rig) {
				c := call{retained.PolicyLease, rigtest.Expiry + time.Second, r.seen("boot", r.Number, 1)}
				change(r, &c)
				session := r.expiredUnder("n1", c.policy)
				term := r.loseAndElect()
				time.Sleep(c.after)
				login := r.loginOf(session, c.seen)
				var err error
				switch by {
				case "attach":
					err = r.checkStream(session, Position{term, 1}, &gulmv1.SessionRequest{Machine: c.seen})
				case "login":
					err = r.CheckLogin(r.Ctx, login)
				default:
					login.BootId = "other"
					err = r.CheckLogin(r.Ctx, login)
				}
				again := by != "another boot" && slices.Contains([]string{"lease", "manual", "early"}, name) // the next master needs the report, too
				r.Want(name+", "+by+": has to call again", errors.Is(err, gulmerr.ErrUnavailable), again)
				r.Want(name+", "+by+": condemned", err != nil && !again, name == "ahead")
				r.Want(name+", "+by+": accounted", !r.WaitsFor(r.State(), "n1"), by != "another boot" && (name == "lease" || name == "manual"))
			})
		}
	}
}

// A silent session may be a direct login that keeps a position of its own.
func TestExpired_EverySessionHasToReport(t *testing.T) {
	for _, by := range []string{"attach", "login"} {
		onRig(t, 1, func(r *rig) {
			first, second := r.Login("n1"), r.Login("n1")
			r.Login("n1", rigtest.ProgramOf(first))
			r.Join(first, retained.PolicyLease, time.Hour)
			r.Join(second, retained.PolicyLease, time.Hour)
			seen := r.seen("boot", r.Number, 1)
			r.Expire("n1")
			term := r.loseAndElect()
			time.Sleep(rigtest.Expiry + time.Second)
			waitsAfter := func(session uint64) bool {
				var err error
				if by == "login" {
					err = r.CheckLogin(r.Ctx, r.loginOf(session, seen))
				} else {
					err = r.checkStream(session, Position{term, 1}, &gulmv1.SessionRequest{Machine: seen})
				}
				r.Want(by+": has to call again", errors.Is(err, gulmerr.ErrUnavailable), true)
				return r.WaitsFor(r.State(), "n1")
			}
			r.Want(by+": waits after one session", waitsAfter(first), true)
			another := r.loginOf(first, seen)
			another.LoginId = []byte("a third process.")
			r.Must(r.CheckLogin(r.Ctx, another))
			r.Want(by+": waits after a new process", r.WaitsFor(r.State(), "n1"), true)
			r.Want(by+": waits after both sessions", waitsAfter(second), false)
		})
	}
}

// No fence is pending for them, so they are no reason for the breaker to hold one back.
func TestExpired_MachinesWithoutFenceMethodsDelayNoOtherFence(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.Config.Lock.BreakerNodes, r.Config.Lock.BreakerPercent = 0, 50
		r.expiredUnder("cloud1", retained.PolicyLease)
		r.expiredUnder("cloud2", retained.PolicyLease)
		r.expiredUnder("n1", retained.PolicyLease)
		r.openDoubt()
		time.Sleep(2*rigtest.Expiry + time.Second)
		r.Must(r.expireForgotten(r.Ctx))
		r.Want("n1 is to be fenced", r.State().NeedsAgents("n1"), true)
		r.Want("cloud1 is to be fenced", r.State().NeedsAgents("cloud1"), false)
	})
}

func TestAwaited_OffersOnlyWhatEndsTheWait(t *testing.T) {
	for name, x := range map[string]struct {
		paused, recovered bool
		want              string
	}{
		"plain":     {false, false, "; waits until node n1 has reported its log position, or is fenced;"},
		"paused":    {true, false, "; waits until node n1 has reported its log position, or is fenced after fencing has been resumed;"},
		"recovered": {false, true, "; waits until node n1 is fenced;"},
	} {
		onRig(t, 1, func(r *rig) {
			r.expiredUnder("n1", retained.PolicyLease)
			r.openDoubt("n2", "n3", "n4")
			if x.paused {
				r.Apply(state.PauseFencing{Term: r.Number, Operator: "alice"})
			}
			s := r.State()
			s.Doubt().Former = x.recovered
			if text := r.Awaited(s).String(); !strings.Contains(text+";", x.want) {
				t.Errorf("%s: %s", name, text)
			}
		})
	}
}

// An acknowledgement of a machine that runs lets its locks move, so it is no advice while the master fences that machine.
func TestAwaited_OffersNoAcknowledgementBesideAFence(t *testing.T) {
	for name, x := range map[string]struct {
		node               string
		policy             retained.Policy
		recovered, offered bool
	}{
		"being fenced":                      {"n1", retained.PolicyFence, false, false},
		"may still report":                  {"n1", retained.PolicyLease, false, true},
		"recovered":                         {"n1", retained.PolicyLease, true, false},
		"recovered, without a fence method": {"cloud1", retained.PolicyLease, true, true},
	} {
		onRig(t, 1, func(r *rig) {
			r.expiredUnder(x.node, x.policy)
			r.openDoubt(slices.DeleteFunc([]string{"n1", "n2", "n3", "n4"}, func(node string) bool { return node == x.node })...)
			s := r.State()
			s.Doubt().Former = x.recovered
			text := r.Awaited(s).String()
			if !strings.Contains(text, "node "+x.node) || strings.Contains(text, "gulm_tool ack "+x.node) != x.offered {
				t.Errorf("%s: %s", name, text)
			}
		})
	}
}

func TestAwaited_OffersTheAcknowledgementOfAMachineThatWasNotLoggedIn(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.openDoubt("n2", "n3", "n4")
		if text := r.Awaited(r.State()).String(); !strings.Contains(text, "if n1 is off: gulm_tool ack n1") {
			t.Error(text)
		}
	})
}

// endWithoutFence returns what the status says about a node that cannot be fenced, without the remedies.
func (r *rig) endWithoutFence(s *state.State, node string) string {
	a := r.awaitedNode(s, node)
	a.Fenceable = false
	_, end, _ := strings.Cut(diagnosis.LogLoss{Nodes: []diagnosis.AwaitedNode{a}}.String(), "so the wait lasts until it ")
	end, _, _ = strings.Cut(end, "; to fence ")
	end, _, _ = strings.Cut(end, "; if "+node+" is off")
	return end
}

// Its report would be ignored.
func TestAwaited_OffersNoReportOfANodeThatIsBeingFenced(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.expiredUnder("n1", retained.PolicyFence)
		r.openDoubt("n2", "n3", "n4")
		if text := r.Awaited(r.State()).String(); !strings.HasSuffix(text, "; waits until node n1 is fenced") {
			t.Error(text)
		}
	})
}

func TestAwaited_ReliesOnNoRebootThatIsNotTrusted(t *testing.T) {
	const switchOff = `; if cloud1 has rebooted, it cannot report, since trust_reboot is "no": switch off the machine and every copy of it`
	for _, x := range []struct {
		trusted, recovered bool
		want               string
	}{
		{true, false, "has reported its log position, or its lease has ended"},
		{true, true, "has rebooted, or its lease has ended"},
		{false, false, "has reported its log position, or its lease has ended" + switchOff},
		{false, true, "is acknowledged, or its lease has ended" + switchOff},
	} {
		onRig(t, 1, func(r *rig) {
			r.Settings.TrustReboot = x.trusted
			r.expiredUnder("cloud1", retained.PolicyLease)
			r.Login("cloud2")
			r.Fail(r.Server)
			r.openDoubt("n1", "n2", "n3", "n4")
			s := r.State()
			s.Doubt().Former = x.recovered
			r.Want("an expired node", r.endWithoutFence(s, "cloud1"), x.want)
			r.Want("the only lock server", strings.HasSuffix(r.endWithoutFence(s, r.Server), "every other copy of the machine, then run gulm_tool ack "+r.Server), !x.trusted)
			r.Want("one that is logged in", r.endWithoutFence(s, "cloud2"), "has reported its log position")
		})
	}
}

func TestAwaited_WarnsBeforeOneOfSeveralLockServersIsSwitchedOff(t *testing.T) {
	onRig(t, 3, func(r *rig) {
		r.Settings.TrustReboot = false
		r.Fail(r.Server)
		r.openDoubt()
		r.Want("a warning", strings.HasSuffix(r.endWithoutFence(r.State(), r.Server), "have a quorum without it"), true)
	})
}

func TestAwaited_ReliesOnNoRebootThatCannotBeProved(t *testing.T) {
	const want = "is acknowledged, or its lease has ended; if cloud1 has rebooted, it cannot report, " +
		"since it has used a container or its hardware is unknown: switch off the machine and every copy of it"
	for name, change := range map[string]func(*member.LoginRequest){
		"container":        func(req *member.LoginRequest) { req.Flags = member.Container },
		"unknown hardware": func(req *member.LoginRequest) { req.Hardware = "" },
	} {
		onRig(t, 1, func(r *rig) {
			r.Settings.TrustReboot = true
			r.Join(r.Login("cloud1", change), retained.PolicyLease, time.Hour)
			r.Expire("cloud1")
			r.openDoubt("n1", "n2", "n3", "n4")
			s := r.State()
			s.Doubt().Former = true
			r.Want(name, r.endWithoutFence(s, "cloud1"), want)
		})
	}
}

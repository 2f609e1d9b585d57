package logloss

import (
	"testing"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/master/internal/rigtest"
	"lock_gulmd/server/retained"
)

// expiredUnder logs a node in under a policy, and expires it.
func (r *rig) expiredUnder(node string, policy retained.Policy) (session uint64) {
	session = r.Login(node)
	r.Join(session, policy, map[retained.Policy]time.Duration{retained.PolicyLease: time.Hour}[policy])
	r.Expire(node)
	return session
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
				login := &gulmv1.LoginRequest{Node: "n1", BootId: r.Record("n1").BootID, Machine: c.seen}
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
				r.Want(name+", "+by+": condemned", err != nil, name == "ahead")
				r.Want(name+", "+by+": accounted", !r.WaitsFor(r.State(), "n1"), by != "another boot" && (name == "lease" || name == "manual"))
			})
		}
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

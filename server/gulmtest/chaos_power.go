package gulmtest

import (
	"slices"
	"time"

	"lock_gulmd/fence/fencetest"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// breakFencer lets the next fences of a node fail, take long, hang, or lie.
func (x *Chaos) breakFencer() bool {
	b := fencetest.Behaviour{Delay: time.Duration(x.roll("delay", 15)) * time.Second}
	switch x.roll("how", 3) {
	case 0:
		b.Fail = 1 + x.roll("failures", 3)
	case 1:
		b.Hang = true
	case 2:
		b.Lie = x.Lies
	}
	b.OnDelay = b.Delay
	x.Cluster.Power.Set(x.anyNode(), b)
	return true
}

// checkPower demands that no machine stays off that a fence has switched off. Lost entries or a changed
// configuration may take the record of a fence away, and at level 1 there is none.
func (x *Chaos) checkPower() {
	c := x.Cluster
	if x.BadDisks || x.Reconfigure || x.Upgrade || !c.opt.PowerOn {
		return
	}
	c.Await(mendLimit, "the power-on of all fenced machines", func() bool {
		s, on := c.Server(c.Master()), false
		if s != nil {
			s.View(func(st *state.State) {
				on = !slices.ContainsFunc(st.Members().Nodes(), func(n member.Node) bool {
					return c.Power.Off(n.Name) && n.State != member.LoggedOut && n.Fence.State == member.FenceSucceeded
				})
			})
		}
		return on
	})
}

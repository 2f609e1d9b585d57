package master

import (
	"context"
	"testing"
	"time"

	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/state"
)

func TestDoubt_LastsAnExpiryFromTheEndOfTheTakeover(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.Apply(state.OpenDoubt{Term: r.Number + 1})
		for _, node := range []string{"n1", "n2", "n3", "n4"} {
			r.Want("unaccounted for", r.doubt.WaitsFor(r.State(), node), true)
			r.Must(r.term.Acknowledge(r.Ctx, node, 0, "alice"))
			r.Want("unaccounted for after an acknowledgement", r.doubt.WaitsFor(r.State(), node), false)
		}
		r.State().Doubt().Opened = r.Number
		r.NewTerm()
		time.Sleep(rigtest.Expiry)
		r.Loop(func(context.Context) error { return r.run() })
		r.WantWait("the doubt", rigtest.Expiry, func() {
			select {
			case <-r.doubt.Ended():
			case <-time.After(time.Minute):
			}
		})
		r.Want("value blocks are invalid", r.State().Locks().Counters().ValuesLost > 0, true)
	})
}

package arrival

import (
	"testing"
	"time"

	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/state"
)

func TestReturn_DelaySurvivesAMasterThatFailsInItsTakeover(t *testing.T) {
	onDesk(t, func(r *rig, _ rigtest.LockServers) {
		r.Config.Lock.FenceStartDelay, r.masterSeen = time.Hour, time.Now()
		r.Apply(state.OpenDoubt{Term: r.Number + 1})
		r.Want("no term has begun since", r.timeToReturn(r.State()), time.Hour)
		r.Apply(state.BeginTerm{Term: r.Number + 1, Server: r.Server})
		r.Want("one has", r.timeToReturn(r.State()), time.Duration(0))
	})
}

func TestReturn_DelaySurvivesALeaderThatNeverTakesOver(t *testing.T) {
	onRig(t, 3, func(r *rig) {
		r.Config.Lock.FenceStartDelay = time.Hour
		failOver := func() time.Duration {
			time.Sleep(time.Second) // all have seen this leader
			r.Must(r.Transfer(r.Ctx))
			r.NewTerm()
			r.Must(r.Replica.Barrier(r.Ctx))
			r.masterSeen, r.firstTerm = r.Replica.OtherLed(), r.Replica.FirstTerm()
			return r.timeToReturn(r.State())
		}
		r.Want("after a master", failOver(), time.Duration(0))
		r.Stop(r.Standbys...)
		time.Sleep(3 * rigtest.Expiry)
		r.Start(r.Standbys[0])
		r.Start(r.Standbys[1])
		r.NewTerm()
		r.Want("after an outage and a mere leader", failOver(), time.Hour)
	})
}

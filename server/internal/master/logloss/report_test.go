//go:build e2e

package logloss

import (
	"testing"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

func TestReport_PositionInAnotherLogCountsOnlyInADoubt(t *testing.T) {
	for _, open := range []bool{false, true} {
		onRig(t, 1, func(r *rig) {
			seen := r.seen("boot", r.loseAndElect(), lostIndex)
			seen.Positions[0].Log = LogOf(state.New())
			if !open {
				r.Apply(state.CloseDoubt{Term: r.Number})
			}
			r.Want("rejected", r.checkLogin(seen) != nil, open)
		})
	}
}

// A client without `machine` keeps these statements after a doubt has judged them.
func TestReport_SessionAloneIsJudgedStrictlyOnlyInADoubt(t *testing.T) {
	for name, change := range map[string]func(*gulmv1.Attach){
		"no term":                  func(a *gulmv1.Attach) { a.SeenTerm, a.SeenIndex = 0, lostIndex },
		"results without an index": func(a *gulmv1.Attach) { a.SeenMore = true },
	} {
		for _, open := range []bool{false, true} {
			onRig(t, 1, func(r *rig) {
				x, _ := r.State().Members().Session(r.Holder("n1"))
				term := r.loseAndElect()
				if !open {
					r.Apply(state.CloseDoubt{Term: r.Number})
				}
				a, m := &gulmv1.Attach{Node: "n1", SeenTerm: term, SeenIndex: 1}, &gulmv1.SessionRequest{}
				change(a)
				r.Want(name+": rejected", r.CheckStream(r.Ctx, x, a, m) != nil, open)
			})
		}
	}
}

func TestReport_SessionAloneIsJudgedByItsTerm(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		x, _ := r.State().Members().Session(r.Holder("n1"))
		term := r.loseAndElect()
		complete := &gulmv1.Attach{Node: "n1", SeenTerm: term - 1, SeenIndex: 1, SeenMore: true}
		r.Must(r.CheckStream(r.Ctx, x, complete, &gulmv1.SessionRequest{Beat: 1}))
		r.Want("waits for results of a term that has lost nothing", r.waitsForN1(), false)
		r.Want("served after a term that the log lacks", r.checkStream(x.Number, Position{term + 1, 1}, &gulmv1.SessionRequest{}) == nil, false)
	})
}

func TestReport_SessionAloneNamesTheBootThatIsAhead(t *testing.T) {
	for _, container := range []bool{false, true} {
		onRig(t, 1, func(r *rig) {
			session := r.Holder("n1", func(req *member.LoginRequest) {
				if container {
					req.Flags = member.Container
				}
			})
			r.Want("served", r.checkStream(session, Position{r.loseAndElect(), lostIndex}, &gulmv1.SessionRequest{}) == nil, false)
			time.Sleep(rigtest.Expiry + time.Second)
			r.Want("a reboot counts", r.checkLogin(r.seen("next boot", 0, 0)) == nil, !container)
		})
	}
}

// Only a cluster with leases only needs the end of each job.
func TestReport_JobOfAnEndedSessionLeavesAPositionUnknown(t *testing.T) {
	for _, leasesOnly := range []bool{false, true} {
		onRig(t, 1, func(r *rig) {
			if leasesOnly {
				r.useLeasesOnly()
			}
			daemon := r.Login("n1")
			term := r.loseAndElect()
			m := &gulmv1.SessionRequest{Beat: 1, Machine: r.seen("boot", term, 1), Programs: &gulmv1.Programs{Sessions: []uint64{lostIndex}}}
			r.Must(r.checkStream(daemon, Position{term, 1}, m))
			r.Want("waits for the job", r.waitsForN1(), leasesOnly)
		})
	}
}

func TestReport_UnknownPositionCondemnsOnlyAMachineThatNothingWaitsFor(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.Config.Unfenced = []string{"cloud*"}
		r.Holder("removed")
		r.loseAndElect()
		for node, want := range map[string]bool{"added": false, "cloud1": true, "removed": true} {
			err := r.CheckLogin(r.Ctx, &gulmv1.LoginRequest{Node: node, Machine: &gulmv1.MachineSeen{Unknown: true}})
			r.Want(node+" is admitted", err == nil, want)
		}
		// The programs of an ended session cannot attach to show their positions.
		m := &gulmv1.SessionRequest{Programs: &gulmv1.Programs{Sessions: []uint64{lostIndex}}}
		r.Must(r.CheckStream(r.Ctx, member.Session{}, &gulmv1.Attach{Node: "ended"}, m))
	})
}

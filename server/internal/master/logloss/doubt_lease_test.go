//go:build e2e

package logloss

import (
	"errors"
	"slices"
	"testing"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/retained"
)

const clusterLease = 20 * time.Second

// useLeasesOnly makes this a leases-only cluster.
func (r *rig) useLeasesOnly() {
	r.Config.Lock.ClusterLease = clusterLease
	first := state.Configuration{Version: 1, Files: []byte("files"), Servers: r.Config.Lock.Servers}
	r.Apply(state.Configure{Term: r.Number, Configuration: first, ClusterLease: uint32(clusterLease.Milliseconds())})
}

func TestLeasesOnly_DoubtLastsALeaseFromTheLastPossibleRenewal(t *testing.T) {
	const renewal = 5 * time.Second
	for name, x := range map[string]struct {
		// before is called before the first look, and after once the renewal time has passed since.
		before, after func(r *rig, old uint64)
		prolongs      time.Duration
	}{
		"silence":       {},
		"a long pause":  {before: func(*rig, uint64) { time.Sleep(renewal) }},
		"a heartbeat":   {after: func(r *rig, old uint64) { r.Beats.Received("n1", old, 1) }, prolongs: renewal},
		"a new session": {after: func(r *rig, _ uint64) { r.Login("n1") }},
		"a recovery":    {before: func(r *rig, _ uint64) { r.MakeIncomplete() }, prolongs: rigtest.Expiry},
	} {
		onRig(t, 1, func(r *rig) {
			r.useLeasesOnly()
			old := r.Login("n1")
			r.loseAndElect()
			time.Sleep(time.Millisecond)
			r.majority = time.Now()
			if x.before != nil {
				x.before(r, old)
			}
			ends := func() bool {
				r.Must(r.look(r.Ctx, r.current()))
				return !r.current().Open()
			}
			r.WantWait(name, x.prolongs+timing.LeaseRelease(clusterLease, 0), func() {
				r.Want("ends at once", ends(), false)
				time.Sleep(renewal)
				if x.after != nil {
					x.after(r, old)
				}
				r.Await("the end of the doubt", ends)
			})
		})
	}
}

func TestLeasesOnly_RecoveryNeedsAMajorityDespiteAllReports(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.useLeasesOnly()
		r.openDoubt("n1", "n2", "n3", "n4")
		r.MakeIncomplete()
		r.Want("at once", r.nothingLost(r.current()), "")
		time.Sleep(rigtest.Expiry + time.Second)
		r.Want("an expiry time after the majority", r.nothingLost(r.current()), "every machine has reported")
	})
}

func TestLeasesOnly_ConnectedNodeHasAnExpiryTimeToReport(t *testing.T) {
	for _, name := range []string{"connected", "silent", "expired", "a cluster that fences"} {
		onRig(t, 1, func(r *rig) {
			if name != "a cluster that fences" {
				r.useLeasesOnly()
			}
			session := r.Login("n1")
			r.loseAndElect()
			if name != "silent" {
				r.Beats.Received("n1", session, 1)
			}
			if name == "expired" {
				r.Expire("n1")
			}
			for _, late := range []bool{false, false, true} {
				r.outwaitLeases()
				_, refused := r.refusalOf("n1")
				r.Want(name+": refused", refused, late && name == "connected")
				time.Sleep(2 * rigtest.Expiry / 3)
			}
		})
	}
}

func TestLeasesOnly_WhoSpeaksForTheJobsOfAMachine(t *testing.T) {
	for _, name := range []string{"its daemon", "a direct login", "an operator"} {
		onRig(t, 1, func(r *rig) {
			r.useLeasesOnly()
			session := r.Join(r.Login("n1"), retained.PolicyLease, clusterLease)
			r.Expire("n1")
			term := r.loseAndElect()
			time.Sleep(rigtest.Expiry + time.Second)
			m := &gulmv1.SessionRequest{Machine: r.seen("boot", term, 1)}
			if name == "its daemon" {
				m.Programs = &gulmv1.Programs{}
			}
			r.reports(r.checkStream(session, Position{term, 1}, m))
			r.reports(r.CheckLogin(r.Ctx, r.loginOf(session, m.GetMachine())))
			if name == "an operator" {
				r.Acknowledge("n1")
			}
			r.Want(name+": unreported", slices.Contains(r.unreported(r.State()), "n1"), name == "a direct login")
		})
	}
}

// The state does not know which machines have outwaited the lease since their position was lost.
func TestLeasesOnly_LostPositionCountsOnlyInADoubt(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.useLeasesOnly()
		lost := r.seen("boot", r.loseAndElect(), lostIndex)
		r.Want("rejected for good", errors.Is(r.checkLogin(lost), gulmerr.ErrNotFenced), true)
		r.Apply(state.CloseDoubt{Term: r.Number})
		r.Must(r.checkLogin(lost))
	})
}

package master

import (
	"fmt"
	"testing"
	"time"

	"lock_gulmd/server/internal/codec"
	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/retained"
)

func TestUpgrade_RejectedLevelIsAnError(t *testing.T) {
	beforeTheFirstLevel := func(base *rigtest.Rig) *rig {
		r := newRig(base)
		base.Subject.TakeOver = func() {
			r.FixSettings()
			r.Apply(state.BeginTerm{Term: r.Number, Server: r.Server})
		}
		return r
	}
	rigtest.OnRaft(t, 1, beforeTheFirstLevel, func(r *rig) {
		r.Must(r.raiseTo(r.Ctx, codec.Newest, "test", "alice"))
		r.Want("a lower level is accepted", r.raiseTo(r.Ctx, 2, "test", "alice") == nil, false)
	})
}

// A server that is away may come back with an older release.
func TestUpgrade_LevelNeedsEveryServerButDoesNotWaitLong(t *testing.T) {
	onRig(t, 3, func(r *rig) {
		began := time.Now()
		r.Want("level of all", rigtest.First(r.foundersLevel()), uint32(codec.Newest))
		r.Want("wait for it", time.Since(began), time.Duration(0))
		r.Stop(r.Standbys[0])
		time.Sleep(2 * tenure.ContactLimit)
		r.Ctx = r.Within(time.Minute)
		r.WantWait("the absent server", upgradePeriod, func() { r.Want("level without it", rigtest.First(r.foundersLevel()), uint32(0)) })
	})
}

// onOldLevel is onRig for three servers whose first master has left the state at a level below codec.Oldest. Later ones take over as usual.
func onOldLevel(t *testing.T, level uint32, test func(*rig)) {
	t.Helper()
	rigtest.OnRaft(t, 3, func(base *rigtest.Rig) *rig {
		r := newRig(base)
		usual := base.Subject.TakeOver
		base.Subject.TakeOver = func() {
			base.Subject.TakeOver = usual
			r.FixSettings()
			r.Apply(state.BeginTerm{Term: r.Number, Server: r.Server})
			if level > 1 {
				r.Apply(state.RaiseLevel{Term: r.Number, Level: level, Release: "test"})
			}
		}
		return r
	}, test)
}

// found bootstraps the cluster without the raise of the level that comes with it.
func (r *rig) found() {
	roster := r.Replica.Roster()
	c := state.FoundCluster{Term: r.Number, Cluster: roster.Cluster}
	for server, generation := range roster.Disks {
		c.Disks = append(c.Disks, state.Disk{Server: server, Generation: generation})
	}
	r.Apply(c)
}

// failWithLock expires a node that holds a lock.
func (r *rig) failWithLock(node string) {
	session := r.Login(node)
	commit := func(q state.Request) state.Reply {
		return r.Apply(&state.Batch{Groups: []state.Group{{Session: session, Requests: []state.Request{q}}}}).Replies[0]
	}
	space := commit(state.Request{Seq: 1, Op: state.OpJoin, Name: []byte("fs"), Policy: retained.PolicyFence}).Number
	commit(state.Request{Seq: 2, Op: state.OpLock, Lock: 1, Lockspace: space, Name: []byte("a"), Mode: lock.EX})
	r.Expire(node)
}

func TestTakeover_RaisesOldLevelWithoutAMinority(t *testing.T) {
	for level := uint32(1); level < codec.Oldest; level++ {
		t.Run(fmt.Sprint("level ", level), func(t *testing.T) {
			onOldLevel(t, level, func(r *rig) {
				r.found()
				r.failWithLock("n1")
				live := r.Holder("n2", rigtest.Promised(time.Second))
				r.Stop(r.Server)
				r.Elect()

				s := r.State()
				r.Want("upgrade", s.Upgrade(), state.Upgrade{Level: codec.Oldest, Release: codec.OldestRelease})
				r.Want("the failed node", r.StateOf("n1"), member.Expired)
				r.Want("its locks that wait for the fence", s.RetainedBy("n1", retained.Fence), uint64(1))
				r.Want("expiry time of a live session", rigtest.First(s.Members().Session(live)).Expiry, r.Settings.Expiry.Milliseconds())
			})
		})
	}
}

func TestTakeover_KeepsHoldOfOldLevel(t *testing.T) {
	onOldLevel(t, codec.Oldest-1, func(r *rig) {
		r.found()
		r.Apply(state.HoldLevel{Term: r.Number, Operator: "alice"})
		r.Elect()
		r.Want("upgrade", r.State().Upgrade(), state.Upgrade{Level: codec.Oldest, Release: codec.OldestRelease, Held: "alice"})
	})
}

// The absent server may run the oldest release, so a higher level has to wait for it.
func TestTakeover_NewClusterWithAbsentServerGetsOldestLevel(t *testing.T) {
	onOldLevel(t, 1, func(r *rig) {
		r.Stop(r.Standbys[0])
		time.Sleep(2 * tenure.ContactLimit)
		r.Elect()
		r.Want("level", r.State().Level(), uint32(codec.Oldest))
	})
}

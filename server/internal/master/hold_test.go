package master

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/retained"
)

func TestHold_LeavesTheReserveToOthers(t *testing.T) {
	const limit = 8
	onRig(t, 1, func(r *rig) {
		r.Config.Lock.ClusterLease = time.Minute
		r.Apply(state.BeginTerm{Term: r.Term.Number, Server: r.Term.Server, Limits: state.Limits{Sessions: limit}})
		finish := func(node string) error {
			logout := state.Logout{Session: r.Login(node)}
			space := r.commitRequests(logout.Session, state.Request{Seq: 1, Op: state.OpJoin, Name: []byte("app")})[0].Number
			r.commitRequests(logout.Session, state.Request{Seq: 2, Op: state.OpLock, Lock: 1, Lockspace: space, Name: []byte("a"), Mode: lock.PR})
			err := r.term.AddHold(&logout, time.Hour.Milliseconds())
			r.Apply(logout)
			return err
		}
		for range limit / 4 * 3 {
			r.Must(finish("n1"))
		}
		r.Want("rejected in the reserve", errors.Is(finish("n1"), gulmerr.ErrNodeShare), true)
		r.Must(finish("n2"))
	})
}

func TestHold_CountsFromTheLogoutAndEndsWithOneEntry(t *testing.T) {
	const hold = time.Minute
	onRig(t, 1, func(r *rig) {
		logout := state.Logout{Session: r.holderOfOne(retained.PolicyFence, 0)}
		add := func() error { return r.term.AddHold(&logout, hold.Milliseconds()) }
		r.Config.Lock.MaxSessions = 1

		var entries atomic.Int32
		rigtest.OnCommit(r.Rig, func(state.EndHolds) { entries.Add(1) })
		r.Loop(r.endHolds)
		time.Sleep(hold)
		r.Must(add())
		r.Apply(logout)
		r.Want("rejected above the limit", errors.Is(add(), gulmerr.ErrMaxSessions), true)
		r.WantWait("the hold", hold, func() {
			time.Sleep(hold / 2)
			r.Await("its end", func() bool { return add() == nil })
		})
		r.Want("log entries", entries.Load(), int32(1))
	})
}

func TestHold_ReplacesNoOrphan(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		logout := state.Logout{Session: r.Login("n1")}
		space := r.commitRequests(logout.Session, state.Request{Seq: 1, Op: state.OpJoin, Name: []byte("app")})[0].Number
		r.commitRequests(logout.Session, state.Request{Seq: 2, Op: state.OpLock, Lock: 1, Lockspace: space, Name: []byte("a"), Mode: lock.EX, Flags: lock.Persistent})
		r.Want("rejected", errors.Is(r.term.AddHold(&logout, 1), gulmerr.ErrInvalid), true)
	})
}

func TestHold_DoesNotEndEarlyByRounding(t *testing.T) {
	const hold = 10 * time.Millisecond
	onRig(t, 1, func(r *rig) {
		logout := state.Logout{Session: r.holderOfOne(retained.PolicyFence, 0)}
		r.Config.Lock.ClusterLease = time.Minute
		for range 4 { // each begins at another fraction of a millisecond
			time.Sleep(time.Millisecond / 4)
			r.Must(r.term.AddHold(&logout, hold.Milliseconds()))
			time.Sleep(hold - time.Microsecond)
			r.Want("over just before its end", logout.HoldUntil <= r.Term.Clock(), false)
			time.Sleep(time.Millisecond + time.Microsecond)
			r.Want("over a millisecond later", logout.HoldUntil <= r.Term.Clock(), true)
		}
	})
}

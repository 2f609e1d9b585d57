//go:build e2e

package expiry

import (
	"testing"
	"time"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/retained"
)

// onLevel2 is onRig for a cluster whose level has no revocable expiries yet.
func onLevel2(t *testing.T, test func(*rig)) {
	t.Helper()
	rigtest.OnRaft(t, 1, func(base *rigtest.Rig) *rig {
		base.Subject.TakeOver = func() {
			base.Term.FixSettings()
			base.Apply(state.BeginTerm{Term: base.Term.Number, Server: base.Term.Server})
			base.Apply(state.RaiseLevel{Term: base.Term.Number, Level: 2, Release: "test"})
		}
		return newRig(base)
	}, test)
}

// leaveOrphan lets a process of n1 leave a lock behind.
func (r *rig) leaveOrphan(policy retained.Policy, lease time.Duration) {
	r.T.Helper()
	number := r.Login("n1")
	commit := func(req state.Request) state.Reply {
		reply := r.Apply(&state.Batch{Groups: []state.Group{{Session: number, Requests: []state.Request{req}}}}).Replies[0]
		r.Must(tenure.Refused(reply.Reason, "request %d", req.Seq))
		return reply
	}
	space := commit(state.Request{Seq: 1, Op: state.OpJoin, Name: []byte("app"), Policy: policy, Lease: uint32(lease.Milliseconds())}).Number
	commit(state.Request{Seq: 2, Op: state.OpLock, Lock: 1, Lockspace: space, Name: []byte("a"), Mode: lock.EX, Flags: lock.Persistent})
	r.Apply(state.Logout{Session: number})
}

func TestOrphans_FinalExpiryOutwaitsTheLongestLease(t *testing.T) {
	const lease = 3 * rigtest.Expiry
	onLevel2(t, func(r *rig) {
		time.Sleep(time.Second) // so that the node is last heard at a clock other than 0
		r.leased(lease)
		r.leased(rigtest.Expiry)
		r.leaveOrphan(retained.PolicyLease, rigtest.Expiry)
		r.wantExpiry(lease + timing.LeaseMargin)
		r.endLeasesOf(r.Within(time.Minute), rigtest.N1)
		r.Want("after the leases", r.StateOf("n1"), member.Fenced)
	})
}

func TestOrphans_ThatNeedAFenceOutwaitNoLease(t *testing.T) {
	onLevel2(t, func(r *rig) {
		r.leased(time.Hour)
		r.leaveOrphan(retained.PolicyFence, 0)
		r.wantExpiry(rigtest.Expiry)
	})
}

func TestStart_AwaitedNodesAreNeitherMissingNorLate(t *testing.T) {
	for delay, want := range map[time.Duration]int{0: 2, time.Hour: 0} {
		onDesk(t, func(r *rig, servers rigtest.LockServers) {
			r.Config.Lock.FenceStartDelay = delay
			r.Login("n1")
			r.leaveOrphan(retained.PolicyFence, 0)
			r.Holder("n2")
			servers.Restart()
			r.look()
			time.Sleep(2 * rigtest.Expiry)
			l := r.look()
			r.Want("missing and late nodes", []int{len(l.missing), len(l.suspects)}, []int{want, want})
		})
	}
}

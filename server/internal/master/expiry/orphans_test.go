//go:build e2e

package expiry

import (
	"testing"
	"time"

	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/retained"
)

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

func TestOrphans_ThatNeedAFenceOutwaitNoLease(t *testing.T) {
	onRig(t, 1, func(r *rig) {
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

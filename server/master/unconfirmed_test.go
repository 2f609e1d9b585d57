package master

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"lock_gulmd/server/member"
	"lock_gulmd/server/retained"
	"lock_gulmd/server/state"
)

// wantOnlyIfConfirmed checks that step proposes a C only after a confirmation, and calls between after the failed one. That
// fails by its context: the log still works, so a proposal would be seen.
func wantOnlyIfConfirmed[C state.Command](r *rig, step func(context.Context), between func()) {
	r.t.Helper()
	var proposed atomic.Bool
	onCommit(r, func(C) { proposed.Store(true) })
	step(r.within(rigLatency / 2))
	time.Sleep(time.Second)
	r.want("proposed without a confirmation", proposed.Load(), false)
	between()
	step(r.Ctx)
	r.want("proposed with a confirmation", proposed.Load(), true)
}

func wantConfirmedEnd[C state.Command](r *rig, session uint64) {
	r.t.Helper()
	r.look()
	time.Sleep(rigExpiry + time.Second)
	var err error
	wantOnlyIfConfirmed[C](r, func(ctx context.Context) { err = r.expireSuspects(ctx) }, func() {
		r.want("failed", err != nil, true)
		r.want("gets acknowledgements", r.getsAcks(session), true)
	})
	r.must(err)
}

func TestUnconfirmed_ExpiresNoNode(t *testing.T) {
	onRig(t, 3, func(r *rig) { wantConfirmedEnd[state.Expire](r, r.holder("n1")) })
}

func TestUnconfirmed_EndsNoSession(t *testing.T) {
	onRig(t, 3, func(r *rig) { wantConfirmedEnd[state.EndSession](r, r.login("n1")) })
}

func TestUnconfirmed_EndsNoLease(t *testing.T) {
	onRig(t, 3, func(r *rig) {
		r.join(r.login("n1"), retained.PolicyLease, rigExpiry)
		id := r.expire("n1")
		wantOnlyIfConfirmed[state.LeaseEnded](r, func(ctx context.Context) { r.commitLeaseEnd(ctx, r.Log, id, time.Hour) }, func() {
			r.want("state", r.stateOf("n1"), member.Expired)
		})
	})
}

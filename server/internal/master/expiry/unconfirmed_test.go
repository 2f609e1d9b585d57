package expiry

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/retained"
)

// wantOnlyIfConfirmed checks that step proposes a C only after a confirmation, and calls between after the failed one. That
// fails by its context: the log still works, so a proposal would be seen.
func wantOnlyIfConfirmed[C state.Command](r *rig, step func(context.Context), between func()) {
	r.T.Helper()
	var proposed atomic.Bool
	rigtest.OnCommit(r.Rig, func(C) { proposed.Store(true) })
	step(r.Within(rigtest.Latency / 2))
	time.Sleep(time.Second)
	r.Want("proposed without a confirmation", proposed.Load(), false)
	between()
	step(r.Ctx)
	r.Want("proposed with a confirmation", proposed.Load(), true)
}

func wantConfirmedEnd[C state.Command](r *rig, session uint64) {
	r.T.Helper()
	r.look()
	time.Sleep(rigtest.Expiry + time.Second)
	var err error
	wantOnlyIfConfirmed[C](r, func(ctx context.Context) { err = r.expireSuspects(ctx) }, func() {
		r.Want("failed", err != nil, true)
		r.Want("gets acknowledgements", r.GetsAcks(session), true)
	})
	r.Must(err)
}

func TestUnconfirmed_ExpiresNoNode(t *testing.T) {
	onRig(t, 3, func(r *rig) { wantConfirmedEnd[state.Expire](r, r.Holder("n1")) })
}

func TestUnconfirmed_EndsNoSession(t *testing.T) {
	onRig(t, 3, func(r *rig) {
		wantConfirmedEnd[state.EndSession](r, r.Login(r.heardMachine()))
	})
}

func TestUnconfirmed_EndsNoLease(t *testing.T) {
	onRig(t, 3, func(r *rig) {
		r.Join(r.Login("n1"), retained.PolicyLease, rigtest.Expiry)
		id := r.Expire("n1")
		end, _ := r.nextLeaseEnd(id)
		wantOnlyIfConfirmed[state.LeaseEnded](r, func(ctx context.Context) { r.commitLeaseEnd(ctx, r.Log, end) }, func() {
			r.Want("state", r.StateOf("n1"), member.Expired)
		})
	})
}

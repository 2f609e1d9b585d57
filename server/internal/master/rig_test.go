package master

import (
	"context"
	"testing"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/server/internal/codec"
	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/reason"
)

// rig is a real term, after its real takeover, on the replicas of a rigtest.Rig.
type rig struct {
	*rigtest.Rig
	*term
	// maxQueued is that of the next term, 0 for the default.
	maxQueued int
}

func newRig(base *rigtest.Rig) *rig {
	r := &rig{Rig: base}
	base.Subject.NewTerm = r.newMaster
	base.Subject.LoggedIn = func(node string, session uint64) { r.term.LoggedIn(node, session) }
	base.Subject.Pulse = func(ctx context.Context) { _ = r.expiry.WatchStalls(ctx) }
	base.Subject.TakeOver = func() {
		r.Must(r.takeover())
		r.doubt.Begin()
		r.m.serving.Store(r.term)
	}
	return r
}

func (r *rig) newMaster() {
	leader := r.Machines[r.Term.Server]
	m := New(Config{
		Server: r.Term.Server, Replica: r.Stopped, Machine: leader.Machine, Hub: leader.Hub, Fencer: r.Power, Rehearser: r.Power,
		Cluster: func() *ccs.Config { return r.Config }, FollowConfiguration: func(context.Context) {}, BootID: "boot", MaxQueued: r.maxQueued,
	})
	// On the stopped replica the term's own goroutine ends without any effect.
	r.term = m.beginTerm(r.Term.Ctx, r.Term.Number)
	<-r.done
	r.Term = r.Tenure
	r.done, m.cfg.Replica = make(chan struct{}), r.Replica
}

// Depose makes each further confirmation and commit fail, without telling the term.
func (r *rig) Depose() { r.m.cfg.Replica = r.Stopped }

// watch looks for late nodes at once, and then as the term does until the time is over.
func (r *rig) watch(d time.Duration) {
	r.T.Helper()
	ctx := r.Within(d)
	if err := r.expiry.ExpireLate(ctx); ctx.Err() == nil {
		r.T.Fatalf("the loop has ended early: %v", err)
	}
}

func onRig(t *testing.T, servers int, test func(*rig)) {
	t.Helper()
	rigtest.OnRaft(t, servers, newRig, test)
}

// The parts are tested in the rig's own term, so that must behave like the real one.
func TestRig_TermIsLikeTheRealOne(t *testing.T) {
	contract := func(r *rigtest.Rig, depose func()) {
		r.Want("level", r.State().Level(), uint32(codec.Newest))
		r.Want("admitted disks", len(r.State().Disks().Admitted), 3)
		r.Want("servers that have answered", len(r.Term.ServerContacts()), 3)
		r.Apply(state.ClockAdvanced{Term: r.Term.Number, Clock: time.Hour.Milliseconds()})
		before := r.State().Index()
		r.Elect()
		r.Want("last entry before the term", r.Term.Before, before)
		r.Want("the clock continues", r.Term.Clock() >= time.Hour.Milliseconds(), true)
		r.Want("term and master", []any{r.State().Term(), r.State().Master()}, []any{r.Term.Number, r.Term.Server})

		result, err := r.Term.Do(r.Term.Ctx, state.ResumeFencing{Term: r.Term.Number, Operator: "alice"})
		r.Must(err)
		r.Want("a rejection", result.Reason, reason.NotPending)
		r.Want("a commit outlasts its caller", rigtest.Succeeds(r.Term.Do(r.Within(rigtest.Latency/2), state.ContinueRelease{})), true)
		r.Must(r.Term.Verify(r.Term.Ctx))
		r.Want("confirmed before a majority could answer", r.Term.Verify(r.Within(rigtest.Latency/2)) == nil, false)
		depose()
		r.Want("a deposed master is confirmed", r.Term.Verify(r.Term.Ctx) == nil, false)
		r.Want("a deposed master commits", rigtest.Succeeds(r.Term.Do(r.Term.Ctx, state.ServerLeft{Server: "lk2"})), false)
	}
	t.Run("real", func(t *testing.T) { onRig(t, 3, func(r *rig) { contract(r.Rig, r.Depose) }) })
	t.Run("rig", func(t *testing.T) {
		bare := func(r *rigtest.Rig) *rigtest.Rig {
			r.Subject.NewTerm = func() {}
			return r
		}
		rigtest.OnRaft(t, 3, bare, func(r *rigtest.Rig) { contract(r, r.Depose) })
	})
}

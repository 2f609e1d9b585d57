//go:build e2e

package expiry

import (
	"context"
	"errors"
	"testing"
	"time"

	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
)

// failingOnce is a leader whose next command is not applied, and gets this answer.
type failingOnce struct {
	tenure.Leader
	reason reason.Reason
	err    error
	failed bool
}

func (l *failingOnce) Do(ctx context.Context, c state.Command) (state.Result, error) {
	if l.failed {
		return l.Leader.Do(ctx, c)
	}
	l.failed = true
	return state.Result{Reason: l.reason}, l.err
}

// After an unknown outcome the node may be expired, so only the end of the term lets it be acknowledged again.
func TestUncommitted_DecisionEndsTheTerm(t *testing.T) {
	for name, prepare := range map[string]func(*rig) (unacknowledged uint64){
		"expiry":         func(r *rig) uint64 { return r.Holder("n1") },
		"end of session": func(r *rig) uint64 { return r.Login(r.heardMachine()) },
		"end of the window": func(r *rig) uint64 {
			r.Config.Lock.BreakerWindow = time.Second
			r.Fail("n1")
			return 0
		},
		"end of a pause": func(r *rig) uint64 {
			r.Holder("n1")
			r.Apply(state.PauseFencing{Term: r.Number, Reason: "too many"})
			return 0
		},
	} {
		for want, leader := range map[error]failingOnce{
			gulmerr.ErrUnavailable: {err: gulmerr.ErrUnavailable}, gulmerr.ErrStaleTerm: {reason: reason.StaleTerm},
		} {
			onRig(t, 1, func(r *rig) {
				number := prepare(r)
				r.Must(r.expireSuspects(r.Ctx))
				time.Sleep(2 * rigtest.Expiry)
				leader.Leader, r.Term.Leader = r.Term.Leader, &leader
				if err := r.ExpireLate(r.Within(time.Second)); !errors.Is(err, want) {
					r.T.Errorf("%s: the loop ends with %v, want %v", name, err, want)
				}
				if number != 0 {
					r.Want(name+": gets acknowledgements", r.GetsAcks(number), false)
				}
			})
		}
	}
}

func TestUncommitted_LeaseEndIsRetriedAfterAPause(t *testing.T) {
	for name, tt := range map[string]struct {
		leader failingOnce
		pause  time.Duration
	}{
		"committed": {failingOnce{failed: true}, 0},
		"unknown":   {failingOnce{err: gulmerr.ErrUnavailable}, leaseRetry},
		"rejected":  {failingOnce{reason: reason.StaleTerm}, leaseRetry},
	} {
		onRig(t, 1, func(r *rig) {
			r.Join(r.Login("n1"), retained.PolicyLease, rigtest.Expiry)
			id := r.Expire("n1")
			time.Sleep(2 * rigtest.Expiry)
			tt.leader.Leader, r.Term.Leader = r.Term.Leader, &tt.leader
			began := time.Now()
			r.endLeasesOf(r.Within(time.Minute), id)
			r.Want(name+": pause", time.Since(began), tt.pause)
			r.Want(name+": state", r.StateOf("n1"), member.Fenced)
			r.Want(name+": leases counted", r.Counters.Leases.Load(), uint64(1))
		})
	}
}

func TestForce_RejectionLeavesTheNodeAcknowledged(t *testing.T) {
	for name, tt := range map[string]struct {
		operator, why string
		leader        failingOnce
		want          error
	}{
		"accepted":    {"alice", "test", failingOnce{failed: true}, nil},
		"no operator": {"", "test", failingOnce{failed: true}, gulmerr.ErrInvalid},
		"no reason":   {"alice", "", failingOnce{failed: true}, gulmerr.ErrInvalid},
		"log is full": {"alice", "test", failingOnce{err: gulmerr.ErrLimit}, gulmerr.ErrLimit},
		"old term":    {"alice", "test", failingOnce{reason: reason.StaleTerm}, gulmerr.ErrStaleTerm},
	} {
		onRig(t, 1, func(r *rig) {
			number := r.Holder("n1")
			tt.leader.Leader, r.Term.Leader = r.Term.Leader, &tt.leader
			if _, err := r.Force(r.Ctx, "n1", tt.operator, tt.why); !errors.Is(err, tt.want) {
				r.T.Errorf("%s: %v, want %v", name, err, tt.want)
			}
			r.Want(name+": gets acknowledgements", r.GetsAcks(number), tt.want != nil)
		})
	}
}

func TestExpiry_NeverRunsBesideAnother(t *testing.T) {
	for name, expire := range map[string]func(*rig) error{
		"forced": func(r *rig) error {
			_, err := r.Force(r.Within(time.Second), "n1", "alice", "test")
			return err
		},
		"silent": func(r *rig) error { return r.expireSuspects(r.Within(time.Second)) },
	} {
		onRig(t, 1, func(r *rig) {
			r.Holder("n1")
			r.Must(r.expireSuspects(r.Ctx))
			time.Sleep(2 * rigtest.Expiry)
			r.Must(r.expiring.Acquire(r.Ctx, 1))
			r.Want(name+": waits until its deadline", errors.Is(expire(r), context.DeadlineExceeded), name == "forced")
			r.Want(name+": meanwhile", r.StateOf("n1"), member.LoggedIn)
			r.expiring.Release(1)
			r.Must(expire(r))
			r.Want(name+": afterwards", r.StateOf("n1"), member.Expired)
			r.Want(name+": the next one may begin", r.expiring.TryAcquire(1), true)
		})
	}
}

func TestForce_UnknownOutcomeResumesNoAcknowledgement(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		number := r.Holder("n1")
		r.Term.Leader = &failingOnce{Leader: r.Term.Leader, err: gulmerr.ErrUnavailable}
		r.Want("succeeds", rigtest.Succeeds(r.Force(r.Ctx, "n1", "alice", "test")), false)
		r.Want("gets acknowledgements", r.GetsAcks(number), false)
	})
}

func TestForce_ProposesNothingAfterItsTerm(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.Holder("n1")
		old := r.Expiry
		r.Elect()
		_, err := old.Force(r.Ctx, "n1", "alice", "test")
		r.Want("sent to the master", errors.Is(err, gulmerr.ErrNotMaster), true)
	})
}

func TestUnreachable_ExpiryCoversALoginSinceTheLook(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		first := r.Holder("n1")
		s := &suspect{node: *r.Record("n1"), all: []uint64{first}, seen: ^uint64(0), unreachable: "test"}
		late := r.Login("n1")
		r.Want("before", r.GetsAcks(late), true)
		r.Must(r.expireSuspect(r.Ctx, s))
		r.Want("afterwards", r.GetsAcks(late), false)
	})
}

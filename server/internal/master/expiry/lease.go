package expiry

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"time"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
)

// leaseRetry is the pause after an end of a lease that could not be committed, and
// between two checks of what an expired node waits for.
const leaseRetry = time.Second

// EndLeases releases what expired nodes held under retained.PolicyLease when the lease has
// ended. One worker for each incarnation that is in such a lockspace.
func (e *Expiry) EndLeases(ctx context.Context) error {
	return e.RunWorkers(ctx, func(s *state.State) []member.NodeID { return s.LeaseExpired() }, e.endLeasesOf)
}

// endLeasesOf ends the leases of one incarnation, the shortest first.
func (e *Expiry) endLeasesOf(ctx context.Context, l member.NodeID) {
	log := e.Log.With("node", l.Node, "incarnation", l.Incarnation)
	for ctx.Err() == nil {
		// Not at a return: if the node is expired again at once, no other worker starts.
		if n, _ := e.Node(l.Node); n.Incarnation != l.Incarnation || n.State == member.Fenced {
			return
		}
		end, left := e.nextLeaseEnd(l)
		if left > 0 {
			timing.Sleep(ctx, min(left, leaseRetry))
			continue
		}
		e.commitLeaseEnd(ctx, log, end)
	}
}

// commitLeaseEnd commits the end of a lease, or waits for leaseRetry.
func (e *Expiry) commitLeaseEnd(ctx context.Context, log *slog.Logger, end state.LeaseEnded) {
	lease := time.Duration(end.Silent) * time.Millisecond
	// The state refuses commands of an old term; asking a majority first only saves a
	// deposed master the attempt.
	err := e.Verify(ctx)
	var result state.Result
	if err == nil {
		result, err = e.Do(e.Ctx, end)
	}

	switch {
	case err != nil:
		log.Warn("committing lease expiry failed, will retry", "err", err)
		timing.Sleep(ctx, leaseRetry)
	case result.Reason != reason.None:
		timing.Sleep(ctx, leaseRetry) // released meanwhile, or a newer term has begun
	case len(result.Ended) > 0:
		e.Counters.Leases.Add(1)
		log.Info("lease ended, node released without a fence", "dur", lease)
	default:
		e.Counters.Leases.Add(1)
		log.Info("lease ended, locks released without a fence", "dur", lease)
	}
}

// nextLeaseEnd returns the command that ends the shortest lease of an expired incarnation, and the time until then. If
// nothing waits for a lease now, that is leaseRetry.
func (e *Expiry) nextLeaseEnd(l member.NodeID) (end state.LeaseEnded, left time.Duration) {
	left = leaseRetry
	e.View(func(s *state.State) {
		n, _ := s.Members().Node(l.Node)
		leases := s.LeasesOf(l.Node)
		if len(leases) == 0 && s.Unfenced(l.Node) {
			leases = []state.Lease{{}} // of length 0, which ends at the expiry time
		}
		if n.Incarnation != l.Incarnation || n.State != member.Expired || len(leases) == 0 {
			return
		}
		next := slices.MinFunc(leases, func(a, b state.Lease) int { return cmp.Compare(a.Time, b.Time) })
		silent := time.Duration(e.Clock()-n.Fence.Heard) * time.Millisecond
		left = LeaseLimit(next, tenure.LongestExpiry(e.Cluster(), s)) - silent
		end = state.LeaseEnded{Term: e.Number, NodeID: l, Silent: int64(next.Time), Heard: n.Fence.Heard}
	})
	return end, left
}

// LeaseLimit is how long an incarnation must have been silent for a lease to end.
func LeaseLimit(l state.Lease, expiry time.Duration) time.Duration {
	return timing.LeaseRelease(time.Duration(l.Time)*time.Millisecond, expiry)
}

// lastHeardAt returns at which clock any of the given sessions was last heard of, rounded up.
func (e *Expiry) lastHeardAt(sessions []uint64) int64 {
	return e.ClockAtStart + (e.Beats.LastHeardAt(sessions) + time.Millisecond - 1).Milliseconds()
}

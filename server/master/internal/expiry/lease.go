package expiry

import (
	"context"
	"log/slog"
	"time"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/member"
	"lock_gulmd/server/reason"
	"lock_gulmd/server/state"
)

// leaseRetry is the pause after an end of a lease that could not be committed, and
// between two checks whether an expired node waits for more than its leases.
const leaseRetry = time.Second

// EndLeases releases what expired nodes held under retained.PolicyLease when the lease has
// ended. One worker for each incarnation that is in such a lockspace.
func (e *Expiry) EndLeases(ctx context.Context) error {
	return e.RunWorkers(ctx, func(s *state.State) []member.NodeID { return s.LeaseExpired() }, e.endLeasesOf)
}

// endLeasesOf ends the leases of one incarnation, the shortest first.
func (e *Expiry) endLeasesOf(ctx context.Context, l member.NodeID) {
	log := e.Log.With("node", l.Node, "incarnation", l.Incarnation)
	n, _ := e.Node(l.Node)
	for ctx.Err() == nil {
		next, waits := e.nextLease(l)
		if waits == noLease {
			return
		}
		if waits == waitsForOthers {
			timing.Sleep(ctx, leaseRetry)
			continue
		}

		silent := time.Duration(e.Clock()-n.Fence.Heard) * time.Millisecond
		if left := LeaseLimit(next, e.LongestExpiry()) - silent; left > 0 {
			timing.Sleep(ctx, left)
			continue
		}
		e.commitLeaseEnd(ctx, log, l, silent)
	}
}

// commitLeaseEnd commits that the leases have ended which are not longer than the given
// silence, or waits for leaseRetry.
func (e *Expiry) commitLeaseEnd(ctx context.Context, log *slog.Logger, l member.NodeID, silent time.Duration) {
	// The state refuses commands of an old term; asking a majority first only saves a
	// deposed master the attempt.
	err := e.Verify(ctx)
	var result state.Result
	if err == nil {
		// With the term's context: the worker's own ends as soon as this is applied.
		result, err = e.Do(e.Ctx, state.LeaseEnded{Term: e.Number, NodeID: l, Silent: silent.Milliseconds()})
	}

	switch {
	case err != nil:
		log.Warn("committing lease expiry failed, will retry", "err", err)
		timing.Sleep(ctx, leaseRetry)
	case result.Reason != reason.None:
		timing.Sleep(ctx, leaseRetry) // released meanwhile, or a newer term has begun
	case len(result.Ended) > 0:
		e.Counters.Leases.Add(1)
		log.Info("lease ended, node released without a fence", "dur", silent)
	default:
		e.Counters.Leases.Add(1)
		log.Info("lease ended, locks released without a fence", "dur", silent)
	}
}

// leaseWait says what an expired incarnation waits for.
type leaseWait int

const (
	// noLease: it has no lease, or is no longer expired.
	noLease leaseWait = iota
	// waitsForOthers: it has leases, but something else has to happen first.
	waitsForOthers
	// waitsForLease: its locks or the incarnation itself wait for the end of a lease.
	waitsForLease
)

// nextLease returns what an expired incarnation waits for, and the lease that ends next
// if it waits for one.
func (e *Expiry) nextLease(l member.NodeID) (next state.Lease, waits leaseWait) {
	e.View(func(s *state.State) {
		n, _ := s.Members().Node(l.Node)
		expired := n.Incarnation == l.Incarnation && n.State == member.Expired
		if expired && s.ClusterLease() > 0 && len(s.LeasesJoined(l.Node)) == 0 {
			waits = waitsForLease // of length 0, which ends at the expiry time
		}
		if !expired || len(s.LeasesJoined(l.Node)) == 0 {
			return
		}
		waits = waitsForOthers
		for _, x := range s.LeasesOf(l.Node) {
			if waits == waitsForOthers || x.Time < next.Time {
				next = x
				waits = waitsForLease
			}
		}
	})
	return next, waits
}

// LeaseLimit is how long an incarnation must have been silent for a lease to end.
func LeaseLimit(l state.Lease, expiry time.Duration) time.Duration {
	return timing.LeaseEnd(time.Duration(l.Time)*time.Millisecond, expiry)
}

// lastHeardAt returns at which clock any of the given sessions was last heard of, rounded up.
func (e *Expiry) lastHeardAt(sessions []uint64) int64 {
	return e.ClockAtStart + (e.Beats.LastHeardAt(sessions) + time.Millisecond - 1).Milliseconds()
}

package core

import (
	"context"
	"errors"
	"time"

	"lock_gulmd/proto/timing"
)

// A lease that has run out by this node's clock stays so, even if the servers still list its locks: they may have ended it and granted
// the locks to others in log entries that they have lost since.

// ErrLeaseExpired means that the node was out of touch for the whole lease of a lockspace under PolicyLease.
var ErrLeaseExpired = errors.New("the lease has run out: no lock server has answered in time")

// leaseState is the lease of a Space. The session's mutex protects it.
type leaseState struct {
	// length is 0 unless the policy is PolicyLease.
	length time.Duration
	// expired: the application still has something from before the lease ran out.
	expired bool
	// untilLeft: that includes something for which it has no Lock to unlock.
	untilLeft bool
}

// Lease returns the lease, 0 for none.
func (sp *Space) Lease() time.Duration {
	sp.session.Mu.Lock()
	defer sp.session.Mu.Unlock()
	return sp.lease.length
}

// leasesAreSettled reports, without the mutex, that no lockspace has an expired lease.
func (s *Session) leasesAreSettled() bool { return s.Live.Silences() == s.settledSilences.Load() }

// settleLeases brings the leases up to date, and returns ErrLeaseExpired if one is expired. The mutex is held.
func (s *Session) settleLeases() (err error) {
	if s.leasesAreSettled() {
		return nil
	}
	count, silence := s.Live.TakeSilences()
	for _, sp := range s.spaces {
		if sp.lease.length != 0 && silence >= timing.LeaseEnd(sp.lease.length, s.Servers.Expiry()) {
			sp.lease.expired = true
			sp.lease.untilLeft = sp.owner.Lapse() || sp.lease.untilLeft
		}
		if sp.lease.expired && !sp.lease.untilLeft {
			sp.lease.expired = sp.owner.Holds()
		}
		if sp.lease.expired {
			err = ErrLeaseExpired
		}
	}
	if err == nil {
		s.settledSilences.Store(count)
	}
	return err
}

// LeaseError returns ErrLeaseExpired if the lease of the lockspace is expired. The mutex is held.
func (sp *Space) LeaseError() error {
	if sp.session.settleLeases() != nil && sp.lease.expired {
		return ErrLeaseExpired
	}
	return nil
}

// CheckLease is LeaseError for a caller without the mutex.
func (sp *Space) CheckLease() error {
	if sp.session.leasesAreSettled() {
		return nil
	}
	sp.session.Mu.Lock()
	defer sp.session.Mu.Unlock()
	return sp.LeaseError()
}

// AwaitValid returns nil when what the node has in the lockspace is valid, or else why it will not be.
func (sp *Space) AwaitValid(ctx context.Context) error {
	if err := sp.session.Live.Wait(ctx); err != nil {
		return err
	}
	return sp.CheckLease()
}

// CheckLeases is settleLeases for a caller without the mutex.
func (s *Session) CheckLeases() error {
	if s.leasesAreSettled() {
		return nil
	}
	s.Mu.Lock()
	defer s.Mu.Unlock()
	return s.settleLeases()
}

// SetLease is for a lockspace that was joined without naming its lease.
func (sp *Space) SetLease(length time.Duration) {
	sp.session.Mu.Lock()
	defer sp.session.Mu.Unlock()
	sp.lease.length = length
}

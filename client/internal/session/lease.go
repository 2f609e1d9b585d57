package session

import (
	"context"
	"time"

	"lock_gulmd/client/internal/job"
	"lock_gulmd/client/joblock"
	"lock_gulmd/proto/timing"
)

// A lease that has run out by this node's clock stays so, even if the servers still list its locks: they may have ended it and granted
// the locks to others in log entries that they have lost since.

// ErrLeaseExpired means that the node was out of touch for the whole lease of a lockspace under PolicyLease.
var ErrLeaseExpired = joblock.ErrLeaseExpired

// leaseState is the lease of a Lockspace. The node's lock protects it.
type leaseState struct {
	// length is 0 unless the policy is PolicyLease.
	length time.Duration
	// expired: the application still has something from before the lease ran out.
	expired bool
	// untilLeft: that includes something for which it has no Lock to unlock.
	untilLeft bool
}

// learnLease asks for the lease of a lockspace that was joined without naming it.
func (ls *Lockspace) learnLease(ctx context.Context) {
	n := ls.node
	ctx, cancel := context.WithTimeout(ctx, n.servers.Allow(logoutMinimum, 1))
	defer cancel()
	length := job.Lease(ls.askMembers(ctx, "ask for the lease", n.Session()), ls.name, n.Expiry())
	n.mu.Lock()
	defer n.mu.Unlock()
	ls.lease.length = length
}

// leaseLength returns the lease, 0 for none.
func (ls *Lockspace) leaseLength() time.Duration {
	ls.node.mu.Lock()
	defer ls.node.mu.Unlock()
	return ls.lease.length
}

// leasesAreSettled reports, without the node's lock, that no lockspace has an expired lease.
func (n *Node) leasesAreSettled() bool { return n.live.Silences() == n.settledSilences.Load() }

// settleLeases brings the leases up to date, and returns ErrLeaseExpired if one is expired. The node's lock is held.
func (n *Node) settleLeases() (err error) {
	if n.leasesAreSettled() {
		return nil
	}
	count, silence := n.live.TakeSilences()
	for _, ls := range n.spaces {
		if ls.lease.length != 0 && silence >= timing.LeaseEnd(ls.lease.length, n.Expiry()) {
			ls.expireLease()
		}
		if ls.lease.expired && !ls.lease.untilLeft {
			ls.lease.expired = ls.hasHeldLock()
		}
		if ls.lease.expired {
			err = ErrLeaseExpired
		}
	}
	if err == nil {
		n.settledSilences.Store(count)
	}
	return err
}

// expireLease makes sure that no later caller gets what the node has kept.
func (ls *Lockspace) expireLease() {
	hasRanges := ls.book.HasRanges()
	for _, f := range ls.delegations.files {
		hasRanges = hasRanges || f.spans > 0
	}
	mayBeDirty := ls.cache != nil && ls.cache.OnGiveBack != nil && len(ls.cache.names) > 0
	ls.lease.expired, ls.lease.untilLeft = true, ls.lease.untilLeft || hasRanges || mayBeDirty

	for _, l := range ls.node.locks {
		if l.space == ls && l.in != nil {
			l.final = true
		}
	}
	ls.cache.giveAllBack()
	ls.delegations.giveBack(true)
}

// hasHeldLock leaves out the delegations of files, which no caller holds.
func (ls *Lockspace) hasHeldLock() bool {
	for _, l := range ls.node.locks {
		if l.space == ls && l.isHeld() && l.file == nil {
			return true
		}
	}
	return false
}

// leaseError returns ErrLeaseExpired if the lease of the lockspace is expired. The node's lock is held.
func (ls *Lockspace) leaseError() error {
	if ls.node.settleLeases() != nil && ls.lease.expired {
		return ErrLeaseExpired
	}
	return nil
}

// checkLease is leaseError for a caller without the node's lock.
func (ls *Lockspace) checkLease() error {
	if ls.node.leasesAreSettled() {
		return nil
	}
	ls.node.mu.Lock()
	defer ls.node.mu.Unlock()
	return ls.leaseError()
}

// awaitValid returns nil when what the node has in the lockspace is valid, or else why it will not be.
func (ls *Lockspace) awaitValid(ctx context.Context) error {
	if err := ls.node.live.Wait(ctx); err != nil {
		return err
	}
	return ls.checkLease()
}

// checkLeases is settleLeases for a caller without the node's lock.
func (n *Node) checkLeases() error {
	if n.leasesAreSettled() {
		return nil
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.settleLeases()
}

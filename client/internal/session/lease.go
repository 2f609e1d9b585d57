package session

import (
	"context"

	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/internal/job"
)

// learnLease asks for the lease of a lockspace that was joined without naming it.
func (ls *Lockspace) learnLease(ctx context.Context) {
	n := ls.node
	ctx, cancel := context.WithTimeout(ctx, n.core.Servers.Allow(core.LogoutMinimum, 1))
	defer cancel()
	length := job.Lease(ls.core.AskMembers(ctx, "ask for the lease", n.Session()), ls.name, n.Expiry())
	ls.core.SetLease(length)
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

// expireLease makes sure that no later caller gets what the node has kept.
func (ls *Lockspace) expireLease() (untilLeft bool) {
	hasRanges := ls.book.HasRanges()
	for _, f := range ls.delegations.files {
		hasRanges = hasRanges || f.spans > 0
	}
	mayBeDirty := ls.cache != nil && ls.cache.OnGiveBack != nil && len(ls.cache.names) > 0

	for _, l := range ls.node.locks {
		if l.space == ls && l.in != nil {
			l.final = true
		}
	}
	ls.cache.giveAllBack()
	ls.delegations.giveBack(true)
	return hasRanges || mayBeDirty
}

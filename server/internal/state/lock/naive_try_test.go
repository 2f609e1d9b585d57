package lock

import (
	"slices"

	"lock_gulmd/server/internal/state/reason"
)

// answerers are the holders whose sessions may say that they do not use what l wants.
func (n *naive) answerers(l *naiveLock) []*naiveLock {
	return slices.DeleteFunc(l.resource.holders(), func(h *naiveLock) bool {
		silent := h.Flags&Cached == 0 || h.Flags&NoCallbacks != 0 || h.Entry != 0 || h.Queue != QueueGranted
		return silent || !n.blocks(h, l, l.Requested)
	})
}

// awaitsAnswer says whether a request that must not wait waits for such answers all the same.
func (n *naive) awaitsAnswer(l *naiveLock) bool {
	blockers := slices.DeleteFunc(l.resource.holders(), func(h *naiveLock) bool { return !n.blocks(h, l, l.Requested) })
	others := slices.ContainsFunc(l.resource.queued(), func(q *naiveLock) bool { return q.Flags&NoQueue == 0 })
	return !others && len(blockers) > 0 && len(blockers) == len(n.answerers(l))
}

func (n *naive) InUse(s Session, id ID) Reply {
	l := n.lock(s, id)
	if l == nil {
		return refuse(reason.NotHeld)
	}
	if l.Flags&Cached != 0 {
		l.Flags &^= Cached
		n.endTries(l)
		n.grantAll(l.resource)
	}
	return Reply{Outcome: Noted}
}

// endTries refuses what has waited only to know whether a lock is used: it is.
func (n *naive) endTries(by *naiveLock) {
	if by.Flags&Cached != 0 {
		return
	}
	for _, l := range by.resource.queued() {
		if l.Flags&NoQueue != 0 && n.blocks(by, l, l.Requested) {
			n.deny(l, reason.TryFailed)
		}
	}
}

package stream

import (
	"slices"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// UnclaimedCallbacks keeps the blocking callbacks for locks that this process has not recalled yet, because the servers send each only
// once for a grant. The node's lock protects it.
type UnclaimedCallbacks struct {
	// wanted has the modes of the callbacks by lock number, each mode at most once.
	wanted map[uint64][]gulmv1.Mode
}

// Note takes an event for a lock that this process does not know.
func (u *UnclaimedCallbacks) Note(e *gulmv1.Event) {
	number := e.GetLock()
	isForRecall := e.GetKind() == gulmv1.EventKind_EVENT_KIND_BLOCKING && number >= FirstOwnNumber
	if !isForRecall || slices.Contains(u.wanted[number], e.GetMode()) {
		return
	}
	if u.wanted == nil {
		u.wanted = map[uint64][]gulmv1.Mode{}
	}
	u.wanted[number] = append(u.wanted[number], e.GetMode())
}

// Take returns and forgets the modes of a lock's callbacks.
func (u *UnclaimedCallbacks) Take(number uint64) []gulmv1.Mode {
	modes := u.wanted[number]
	delete(u.wanted, number)
	return modes
}

// noteReply forgets the callbacks of a lock that has ended. Until the reply to its unlock, more could arrive.
func (u *UnclaimedCallbacks) noteReply(to *gulmv1.Request) {
	if to.GetOp() == gulmv1.Op_OP_UNLOCK {
		delete(u.wanted, to.GetLock())
	}
}

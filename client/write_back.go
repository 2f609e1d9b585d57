package client

import (
	"slices"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// WriteBack is for the node daemon. Before Recall or Release, it repeats a conversion to a weaker mode that may have been lost with an
// earlier process. flags and value are as for Weaken and SetValue: they change the value block only if the servers still have the lock in PW
// or EX, and before any waiting request is granted. The servers' mode must cover mode. If they may have lost log entries since that
// process ended, a write invalidates the block instead.
//
// It does not wait; all later requests reach the servers after it. It has no effect on a lock that waits or does not exist.
func (ls *Lockspace) WriteBack(number uint64, mode Mode, flags Flag, value []byte) {
	n := ls.node
	n.mu.Lock()
	defer n.mu.Unlock()
	if l, listed := n.pipe.settled.spaces[ls.number][number]; listed && l.mode == mode {
		return // the conversion was not lost
	}
	var firstTerm uint64
	if !ls.recalled && n.witnesses != nil {
		firstTerm = max(n.witnesses.formerTerm, 1)
	}
	if flags&Value != 0 && firstTerm != 0 && firstTerm < n.pipe.valuesLost { // see spoilLostWrites
		flags |= SpoilValue
	}
	n.pipe.push(&request{firstTerm: firstTerm, msg: &gulmv1.Request{
		Op: gulmv1.Op_OP_CONVERT, Lock: number, Mode: gulmv1.Mode(mode), Flags: uint32(flags & unlockFlags), Value: slices.Clone(value),
	}})
}

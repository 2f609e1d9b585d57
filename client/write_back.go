package client

import (
	"slices"

	"lock_gulmd/client/internal/pipeline"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// WriteBack is for the node daemon. Before Recall or Release, it repeats a conversion to a weaker mode that may have been lost with an
// earlier process. flags and value are as for Weaken and SetValue: they change the value block only if the servers still have the lock in PW
// or EX, and before any waiting request is granted. The servers' mode must cover mode. term is a result of Term from before the conversion: if
// the servers may have lost log entries since, a write invalidates the block instead.
//
// It does not wait; all later requests reach the servers after it. It has no effect on a lock that waits or does not exist.
func (ls *Lockspace) WriteBack(number uint64, mode Mode, flags Flag, value []byte, term uint64) {
	n := ls.node
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.pipe.Settled.Has(ls.number, number, gulmv1.Mode(mode)) {
		return // the conversion was not lost
	}
	if flags&Value != 0 && term < n.pipe.ValuesLost() { // see Pipeline.SpoilLostWrites
		flags |= SpoilValue
	}
	n.pipe.Push(&pipeline.Request{FirstTerm: term, Msg: &gulmv1.Request{
		Op: gulmv1.Op_OP_CONVERT, Lock: number, Mode: gulmv1.Mode(mode), Flags: uint32(flags & unlockFlags), Value: slices.Clone(value),
	}})
}

// Term is for the node daemon, which keeps it for WriteBack. It returns the Raft term of the newest master that the node has reached.
func (ls *Lockspace) Term() uint64 {
	ls.node.mu.Lock()
	defer ls.node.mu.Unlock()
	return ls.node.seen.Term
}

package pipeline

import (
	"lock_gulmd/client/internal/witness"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// OthersSeen is the place in the log of the newest event, or answer other than a refusal, that is about
// something else than locks: a lockspace, a mount, a byte range or a delegation of inodes. The number of the request would not
// do: after a loss numbers are used again.
type OthersSeen struct {
	// newest is that position, or a later one. fresh: something newer came, in a message without a
	// position.
	newest witness.Position
	fresh  bool
}

// Note records such an event or answer.
func (o *OthersSeen) Note() { o.fresh = true }

// Place is called with each position that the servers send.
func (o *OthersSeen) Place(at witness.Position) {
	if o.fresh {
		o.newest, o.fresh = at, false
	}
}

// Position returns what the servers are told. term is that of the newest stream.
func (o *OthersSeen) Position(term uint64) witness.Position {
	if o.fresh {
		return witness.Position{Term: term, Index: witness.Unplaced}
	}
	return o.newest
}

// AboutLock reports whether a request changes a lock.
func AboutLock(op gulmv1.Op) bool { return op >= gulmv1.Op_OP_LOCK && op <= gulmv1.Op_OP_CANCEL }

// reads reports whether a request changes nothing that the node relies on.
func reads(op gulmv1.Op) bool {
	return op == gulmv1.Op_OP_QUERY || op == gulmv1.Op_OP_RANGE_TEST || op == gulmv1.Op_OP_ADMIT
}

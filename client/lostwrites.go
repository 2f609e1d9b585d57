package client

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// spoilLostWrites is for a new stream. An unanswered write of a value block may have been applied, and overwritten by the
// next holder, in entries that are lost. Sent again, it would make an old value valid, so it invalidates the block instead.
// term is that of the previous stream, and valuesLost is Attached.values_lost.
func (p *pipeline) spoilLostWrites(term, valuesLost uint64) {
	for _, r := range p.window {
		r.firstTerm = cmp.Or(r.firstTerm, term)
	}
	if p.valuesLost = valuesLost; valuesLost == 0 {
		return
	}
	for _, r := range slices.Concat(p.window, p.queue) { // goBack moves sent requests to the queue
		op := r.msg.GetOp()
		mayWrite := (op == gulmv1.Op_OP_CONVERT || op == gulmv1.Op_OP_UNLOCK) && Flag(r.msg.GetFlags())&Value != 0
		if mayWrite && r.firstTerm != 0 && r.firstTerm < valuesLost {
			r.msg = proto.CloneOf(r.msg) // the previous stream may still read it
			r.msg.Flags |= uint32(SpoilValue)
		}
	}
}

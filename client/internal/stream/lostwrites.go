package stream

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// SpoilLostWrites is for a new stream. An unanswered write of a value block may have been applied, and overwritten by the
// next holder, in entries that are lost. Sent again, it would make an old value valid, so it invalidates the block instead.
// term is that of the previous stream, and valuesLost is Attached.values_lost.
func (p *Pipeline) SpoilLostWrites(term, valuesLost uint64) {
	for _, r := range p.window {
		r.FirstTerm = cmp.Or(r.FirstTerm, term)
	}
	if p.valuesLost = valuesLost; valuesLost == 0 {
		return
	}
	for _, r := range slices.Concat(p.window, p.queue) { // StartAfter moves sent requests to the queue
		op := r.Msg.GetOp()
		mayWrite := (op == gulmv1.Op_OP_CONVERT || op == gulmv1.Op_OP_UNLOCK) && r.Msg.GetFlags()&uint32(gulmv1.Flag_FLAG_VALBLK) != 0
		if mayWrite && r.FirstTerm != 0 && r.FirstTerm < valuesLost {
			r.Msg = proto.CloneOf(r.Msg) // the previous stream may still read it
			r.Msg.Flags |= uint32(gulmv1.Flag_FLAG_IVVALBLK)
		}
	}
}

// ValuesLost returns Attached.values_lost of the newest stream.
func (p *Pipeline) ValuesLost() uint64 { return p.valuesLost }

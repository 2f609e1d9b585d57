package stream

import gulmv1 "lock_gulmd/proto/gulm/v1"

// needsReply reports whether dropping the request could lose something without its caller knowing.
func (r *Request) needsReply() bool {
	switch op := r.Msg.GetOp(); {
	case r.answered, reads(op), op == gulmv1.Op_OP_JOIN, op == gulmv1.Op_OP_IN_USE, op == gulmv1.Op_OP_RANGE_LOCK:
		return false
	}
	return !r.Droppable
}

// NeedingReply yields the requests that need a reply, oldest first.
func (p *Pipeline) NeedingReply(yield func(*Request) bool) {
	for _, list := range [...][]*Request{p.window, p.queue} {
		for _, r := range list {
			if r.needsReply() && !yield(r) {
				return
			}
		}
	}
}

// HasUnconfirmed reports whether any request needs a reply.
func (p *Pipeline) HasUnconfirmed() bool {
	for range p.NeedingReply {
		return true
	}
	return false
}

package stream

import gulmv1 "lock_gulmd/proto/gulm/v1"

// SetFirst takes the replies that have come with the login. They answer the first requests at once, which must be those of that login.
// No stream may be attached before the channel is closed: its events would be for a lock that the session does not know yet.
func (p *Pipeline) SetFirst(replies []*gulmv1.Reply) (used <-chan struct{}) {
	p.first, p.firstUsed = replies, make(chan struct{})
	if len(replies) == 0 {
		close(p.firstUsed)
	}
	return p.firstUsed
}

// NextFirst returns the reply that the next request will get from SetFirst, nil for none.
func (p *Pipeline) NextFirst() *gulmv1.Reply {
	if len(p.first) == 0 {
		return nil
	}
	return p.first[0]
}

// answerFirst numbers a request that the login has carried, and passes its reply on.
func (p *Pipeline) answerFirst(r *Request) {
	reply := p.first[0]
	if p.first = p.first[1:]; len(p.first) == 0 {
		close(p.firstUsed)
	}
	r.sent, r.Msg.Seq = true, reply.GetSeq()
	p.window = append(p.window, r)
	p.HandleReply(reply)
}

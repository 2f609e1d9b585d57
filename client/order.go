package client

import (
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// An event does not name its request, so it means something only in log order: it ends the call that is queued at that moment. This file
// passes results on in that order, or ends the stream.

// resultOrder is the state of that for one stream. The node's lock protects it.
type resultOrder struct {
	// repeated is the last request of the window that the servers had applied when the stream began. The stream's first events describe
	// the state after it, but come before its reply.
	repeated uint64
	// backlog has the messages that wait for the replies up to repeated. It stays small: until then no call ends with a newer result, and
	// each lock has only so many events without another request.
	backlog []*gulmv1.SessionReply

	// overtakes: the server is of release 0.2.0 or older. Up to each index it sends all replies before all events.
	overtakes bool
	// began: the first index has come, and before it all repeated events.
	began bool
	// unsureLocks and unsureMounts: since the last index, a reply may have overtaken the result of an earlier request for these.
	unsureLocks  map[uint64]bool
	unsureMounts bool
}

// errOvertaken ends a stream before its index advances. The next one tells the present state, after all replies that led to it.
var errOvertaken = gulmerr.New(ErrUnavailable, "lock server of an older version may have sent results out of order: upgrade it")

// handleInOrder takes the results of a message, now or after the repeated replies.
func (n *Node) handleInOrder(message *gulmv1.SessionReply) error {
	o := &n.order
	if n.pipe.confirmed >= o.repeated {
		return n.handleResults(message)
	}

	for _, r := range message.GetReplies() {
		if r.GetSeq() <= o.repeated {
			n.seenMore = true
			n.pipe.handleReply(r)
		}
	}
	if last := len(o.backlog) - 1; tells(message) || last < 0 || o.backlog[last].GetIndex() == 0 { // not one for each heartbeat
		o.backlog = append(o.backlog, message)
	}
	if n.pipe.confirmed < o.repeated {
		return nil
	}
	backlog := o.backlog
	o.backlog = nil
	for _, m := range backlog {
		if err := n.handleResults(m); err != nil {
			return err
		}
	}
	return nil
}

// handleResults handles the replies of a message, and then its events.
func (n *Node) handleResults(message *gulmv1.SessionReply) error {
	o := &n.order
	n.seenMore = n.seenMore || tells(message)
	for _, r := range message.GetReplies() {
		o.noteReply(n.pipe.unanswered(r.GetSeq()), r)
		n.pipe.handleReply(r)
	}
	for _, e := range message.GetEvents() {
		if o.unsureLocks[e.GetLock()] && e.GetKind() != gulmv1.EventKind_EVENT_KIND_BLOCKING {
			return errOvertaken
		}
		n.handleEvent(e)
	}
	for _, e := range message.GetJournals() {
		if o.unsureMounts {
			return errOvertaken
		}
		n.pipe.others.fresh = true
		n.handleJournalEvent(e)
	}
	for _, e := range message.GetViews() {
		n.pipe.others.fresh = true
		n.handleViewEvent(e)
	}
	if index := message.GetIndex(); index != 0 {
		o.began, o.unsureLocks, o.unsureMounts = true, nil, false
		n.seen.index, n.seenMore = index, false
		if n.pipe.others.fresh {
			n.pipe.others.newest, n.pipe.others.fresh = n.seen, false
		}
	}
	return nil
}

// noteReply records what a reply may have overtaken: a repeated event, or the result of a request that this process has not waited for. The
// remaining such requests are followed by a barrier. r is nil if the reply came before.
func (o *resultOrder) noteReply(r *request, reply *gulmv1.Reply) {
	if !o.overtakes || r == nil {
		return
	}
	switch op := r.msg.GetOp(); {
	case op == gulmv1.Op_OP_UNMOUNT, !o.began && (op == gulmv1.Op_OP_MOUNT || op == gulmv1.Op_OP_RECOVERED):
		o.unsureMounts = true
	case aboutLock(op) && (r.recalls || !o.began) && r.waitsAfter(reply):
		if o.unsureLocks == nil {
			o.unsureLocks = map[uint64]bool{}
		}
		o.unsureLocks[r.msg.GetLock()] = true
	}
}

// handleEvent passes an event to its lock or range. A denied lock that was left with its lockspace
// is not known any more: the denial is acknowledged here. One with a token is that of a conversion: the lock may be
// one of an earlier process and still in use, and the acknowledgement would unlock it.
func (n *Node) handleEvent(e *gulmv1.Event) {
	if l := n.locks[e.GetLock()]; l != nil {
		l.handleEvent(e)
		return
	}
	if c := n.ranges[e.GetLock()]; c != nil {
		n.pipe.others.fresh = true
		c.handleEvent(e)
		return
	}
	if e.GetKind() == gulmv1.EventKind_EVENT_KIND_DENIED && e.GetToken() == 0 {
		n.acknowledgeEnd(e.GetLock())
	}
}

package client

import (
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// errOvertaken ends a stream before its index advances. The next one tells the present state, after all replies that led to it.
var errOvertaken = gulmerr.New(ErrUnavailable, "lock server of an older version may have sent results out of order: upgrade it")

// handleInOrder takes the results of a message, now or after the repeated replies.
func (n *Node) handleInOrder(message *gulmv1.SessionReply) error {
	if !n.order.Handle(message, receiver{n}) {
		return errOvertaken
	}
	return nil
}

// receiver is the node as an order.Receiver. The node's lock is held.
type receiver struct{ *Node }

func (n receiver) Confirmed() uint64 { return n.pipe.confirmed }

func (n receiver) Unanswered(seq uint64) (*gulmv1.Request, bool) {
	if r := n.pipe.unanswered(seq); r != nil {
		return r.msg, r.recalls
	}
	return nil, false
}

func (n receiver) Unplaced() { n.seenMore = true }

func (n receiver) Reply(r *gulmv1.Reply) { n.pipe.handleReply(r) }

func (n receiver) Event(e *gulmv1.Event) { n.handleEvent(e) }

func (n receiver) Journal(e *gulmv1.JournalEvent) {
	n.pipe.others.fresh = true
	n.handleJournalEvent(e)
}

func (n receiver) View(e *gulmv1.ViewEvent) {
	n.pipe.others.fresh = true
	n.handleViewEvent(e)
}

func (n receiver) Index(index uint64) {
	n.seen.Index, n.seenMore = index, false
	if n.pipe.others.fresh {
		n.pipe.others.newest, n.pipe.others.fresh = n.seen, false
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

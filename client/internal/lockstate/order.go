package lockstate

import (
	"maps"
	"slices"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// Receiver is the session that gets the results.
type Receiver interface {
	// Confirmed returns the request up to which all have their replies.
	Confirmed() uint64
	// Unanswered returns a request that waits for its reply, or nil. recalls is as for Waits.
	Unanswered(seq uint64) (request *gulmv1.Request, recalls bool)
	// Unplaced says that results follow which the newest index does not cover.
	Unplaced()
	// Reply must ignore a reply that it has had before.
	Reply(*gulmv1.Reply)
	Event(*gulmv1.Event)
	Journal(*gulmv1.JournalEvent)
	View(*gulmv1.ViewEvent)
	// Index says that all results up to a log index have been passed on.
	Index(uint64)
}

// Stream is the state of one stream.
type Stream struct {
	// repeated is the last numbered request that the servers had applied when the stream began. The stream's first events describe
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

// NewStream begins a stream. numbered is the greatest number that the session has given to a request.
func NewStream(a *gulmv1.Attached, numbered uint64) Stream {
	return Stream{repeated: min(a.GetApplied(), numbered), overtakes: !a.GetOrdered()}
}

// Clone returns a copy that continues independently.
func (s *Stream) Clone() Stream {
	c := *s
	c.backlog, c.unsureLocks = slices.Clip(s.backlog), maps.Clone(s.unsureLocks)
	return c
}

// Handle passes on the results of a message, now or after the repeated replies. It returns false if an older server has left their order in doubt.
// The stream must end then: the next one tells the present state, after all replies that led to it.
func (s *Stream) Handle(message *gulmv1.SessionReply, to Receiver) bool {
	if to.Confirmed() >= s.repeated {
		return s.pass(message, to)
	}

	for _, r := range message.GetReplies() {
		if r.GetSeq() <= s.repeated {
			to.Unplaced()
			to.Reply(r)
		}
	}
	if last := len(s.backlog) - 1; HasResults(message) || last < 0 || s.backlog[last].GetIndex() == 0 { // not one for each heartbeat
		s.backlog = append(s.backlog, message)
	}
	if to.Confirmed() < s.repeated {
		return true
	}
	backlog := s.backlog
	s.backlog = nil
	for _, m := range backlog {
		if !s.pass(m, to) {
			return false
		}
	}
	return true
}

// pass passes on the replies of a message, and then its events.
func (s *Stream) pass(message *gulmv1.SessionReply, to Receiver) bool {
	if HasResults(message) {
		to.Unplaced()
	}
	for _, r := range message.GetReplies() {
		if s.overtakes {
			s.noteReply(r, to)
		}
		to.Reply(r)
	}
	for _, e := range message.GetEvents() {
		if s.unsureLocks[e.GetLock()] && e.GetKind() != gulmv1.EventKind_EVENT_KIND_BLOCKING {
			return false
		}
		to.Event(e)
	}
	for _, e := range message.GetJournals() {
		if s.unsureMounts {
			return false
		}
		to.Journal(e)
	}
	for _, e := range message.GetViews() {
		to.View(e)
	}
	if index := message.GetIndex(); index != 0 {
		s.began, s.unsureLocks, s.unsureMounts = true, nil, false
		to.Index(index)
	}
	return true
}

// noteReply records what a reply may have overtaken: a repeated event, or the result of a request that this process has not waited for. The
// remaining such requests are followed by a barrier.
func (s *Stream) noteReply(reply *gulmv1.Reply, to Receiver) {
	request, recalls := to.Unanswered(reply.GetSeq())
	switch op := request.GetOp(); {
	case op == gulmv1.Op_OP_UNMOUNT, !s.began && (op == gulmv1.Op_OP_MOUNT || op == gulmv1.Op_OP_RECOVERED):
		s.unsureMounts = true
	case (op == gulmv1.Op_OP_LOCK || op == gulmv1.Op_OP_CONVERT) && (recalls || !s.began) && ReplyWaits(reply, recalls):
		if s.unsureLocks == nil {
			s.unsureLocks = map[uint64]bool{}
		}
		s.unsureLocks[request.GetLock()] = true
	}
}

// reasonBusy refuses a conversion while another one of the lock waits.
const reasonBusy = "BUSY"

// ReplyWaits reports whether a reply says that an event will end its request. recalls: that is a conversion which the servers may have from an
// earlier process.
func ReplyWaits(reply *gulmv1.Reply, recalls bool) bool {
	return reply.GetOutcome() == gulmv1.Outcome_OUTCOME_QUEUED || recalls && reply.GetReason() == reasonBusy
}

// HasResults reports whether a message has replies or events.
func HasResults(m *gulmv1.SessionReply) bool {
	return len(m.GetReplies())+len(m.GetEvents())+len(m.GetJournals())+len(m.GetViews()) > 0
}

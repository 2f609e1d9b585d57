package lockstate

import (
	"slices"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// Receiver is the session that gets the results.
type Receiver interface {
	// Confirmed returns the request up to which all have their replies.
	Confirmed() uint64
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
}

// NewStream begins a stream. numbered is the greatest number that the session has given to a request.
func NewStream(a *gulmv1.Attached, numbered uint64) Stream {
	return Stream{repeated: min(a.GetApplied(), numbered)}
}

// Clone returns a copy that continues independently.
func (s *Stream) Clone() Stream {
	c := *s
	c.backlog = slices.Clip(s.backlog)
	return c
}

// Handle passes on the results of a message, now or after the repeated replies.
func (s *Stream) Handle(message *gulmv1.SessionReply, to Receiver) {
	if to.Confirmed() >= s.repeated {
		s.pass(message, to)
		return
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
		return
	}
	backlog := s.backlog
	s.backlog = nil
	for _, m := range backlog {
		s.pass(m, to)
	}
}

// pass passes on the replies of a message, and then its events.
func (s *Stream) pass(message *gulmv1.SessionReply, to Receiver) {
	if HasResults(message) {
		to.Unplaced()
	}
	for _, r := range message.GetReplies() {
		to.Reply(r)
	}
	for _, e := range message.GetEvents() {
		to.Event(e)
	}
	for _, e := range message.GetJournals() {
		to.Journal(e)
	}
	for _, e := range message.GetViews() {
		to.View(e)
	}
	if index := message.GetIndex(); index != 0 {
		to.Index(index)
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

package core

import (
	"time"

	"lock_gulmd/client/internal/live"
	"lock_gulmd/client/internal/lockstate"
	"lock_gulmd/client/internal/logpos"
	"lock_gulmd/client/internal/route"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
)

// streamSession is the session as a stream.Session.
type streamSession struct{ *Session }

func (s streamSession) Attach() *gulmv1.SessionRequest {
	attach := &gulmv1.SessionRequest{}
	checked := s.tap.Attach(attach)

	s.Mu.Lock()
	defer s.Mu.Unlock()
	s.tap.Requested(checked)
	listSettled := s.awaitsTakeover()
	if listSettled {
		s.Pipe.Settled.DropAll()
	}
	attach.Confirmed = s.Pipe.Confirmed()
	attach.Attach = &gulmv1.Attach{
		Session: s.number, LoginId: s.LoginID, Node: s.cfg.Node, SeenTerm: s.seenTerm, SeenIndex: s.seen.Index, SeenMore: s.seenMore,
		Confirmed: attach.GetConfirmed(), ExpiryMs: s.Servers.Expiry().Milliseconds(), ListSettled: listSettled,
	}
	return attach
}

// raiseExpiry takes a longer expiry time that the servers have committed for this session.
func (s *Session) raiseExpiry(expiry time.Duration) {
	d, _ := timing.ForNode(s.heartbeatRate, expiry) // the login has checked a shorter one
	s.Live.Extend(d)
	s.Servers.SetExpiry(expiry)
	s.Servers.Remember()
	s.Log.Info("expiry time is raised", "dur", expiry)
}

func (s streamSession) Resume(a *gulmv1.Attached) error {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	told := logpos.Position{Log: a.GetLog(), Term: a.GetTerm(), Index: a.GetSeenIndex()}
	if err := s.tap.Resume(told, a.GetDoubt()); err != nil {
		return err
	}
	s.Pipe.SpoilLostWrites(s.seen.Term, a.GetValuesLost())
	s.Pipe.LostTokens = a.GetLostTokens()
	s.seenMore = s.seenMore && s.seen.Term == a.GetTerm()
	s.seen = told
	s.toldExpiry = 0
	if !a.GetDoubt() {
		s.seenTerm = told.Term
		s.toldExpiry = time.Duration(a.GetExpiryMs()) * time.Millisecond
	}
	if s.awaitsTakeover() {
		s.Pipe.StartAfter(a.GetApplied()) // an earlier process has sent them
	}
	for _, sp := range s.spaces {
		sp.owner.Resume()
	}
	s.Pipe.Restart()
	s.order = lockstate.NewStream(a, s.Pipe.Numbered())
	s.Pipe.SetPaused(a.GetDoubt())
	return nil
}

func (s streamSession) Connected(addr string) { s.owner.Connected(addr) }

func (s streamSession) Disconnected(addr string, why error) { s.owner.Disconnected(addr, why) }

func (s streamSession) Expire(why error) {
	_ = s.End(live.StateExpired, why)
	s.tap.Expired()
	s.cancel()
}

func (s streamSession) Wake() <-chan struct{} { return s.Pipe.Wake() }

func (s streamSession) Fill(message *gulmv1.SessionRequest, now time.Time) {
	if message.GetBeat() != 0 {
		s.tap.Beat(message, now)
	}
	s.Mu.Lock()
	defer s.Mu.Unlock()
	message.Requests = s.Pipe.NextBatch()
	message.Confirmed = s.Pipe.Confirmed()
	s.tap.Fill(message)
}

func (s streamSession) UnusedLocks() uint64 {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	return s.owner.Unused()
}

func (s streamSession) Handle(message *gulmv1.SessionReply, addr string) error {
	_ = s.Live.Check() // notices the end of a silence, so that the grants of this message count as later
	s.Mu.Lock()
	_ = s.settleLeases() // the calls of each lockspace report it
	err := s.handleReplies(message, addr)
	s.NoteProgress()
	expiry, seen := s.toldExpiry, s.seen.Index
	s.Mu.Unlock()
	if err != nil {
		return err
	}
	// Only with an index of this stream would the node's position show a loss of the entry that has raised the expiry time.
	if index := message.GetIndex(); index != 0 && seen >= index && expiry > s.Servers.Expiry() {
		s.raiseExpiry(expiry)
	}

	s.tap.After(message)
	if servers := message.GetServers(); len(servers) > 0 {
		s.Servers.Replace(servers)
	}
	if message.GetShed() {
		s.owner.Shed(addr, message.GetShedAbove())
	}
	return nil
}

// handleReplies checks and records a message, and passes its results on.
func (s *Session) handleReplies(message *gulmv1.SessionReply, addr string) error {
	if index := message.GetIndex(); index != 0 && index < s.seen.Index {
		return route.ErrBehind
	}
	if s.err != nil {
		return nil
	}
	if err := s.tap.Record(message); err != nil {
		return err
	}
	for _, r := range message.GetReplies() {
		if r.GetReason() == reasonOutOfOrder {
			return gulmerr.New(gulmerr.ErrOutOfOrder, "server %s misses a request before number %d", addr, r.GetSeq())
		}
	}
	s.Pipe.Settled.Note(message)
	s.order.Handle(message, receiver{s})
	return nil
}

// reasonOutOfOrder is the only reason that does not answer a request.
const reasonOutOfOrder = "OUT_OF_ORDER"

// receiver is the session as a lockstate.Receiver. The mutex is held.
type receiver struct{ *Session }

func (s receiver) Confirmed() uint64 { return s.Pipe.Confirmed() }

func (s receiver) Unplaced() { s.seenMore = true }

func (s receiver) Reply(r *gulmv1.Reply) { s.Pipe.HandleReply(r) }

func (s receiver) Event(e *gulmv1.Event) { s.handleEvent(e) }

func (s receiver) Journal(e *gulmv1.JournalEvent) {
	for _, sp := range s.spaces {
		if sp.number == e.GetLockspace() {
			sp.owner.Journal(e)
		}
	}
}

func (s receiver) View(e *gulmv1.ViewEvent) {
	for _, sp := range s.spaces {
		if sp.number == e.GetLockspace() {
			sp.owner.View(e)
		}
	}
}

func (s receiver) Index(index uint64) { s.seen.Index, s.seenMore = index, false }

// handleEvent passes an event to its request. A denied lock that was left with its lockspace
// is not known any more: the denial is acknowledged here. One with a token is that of a conversion: the lock may be
// one of an earlier process and still in use, and the acknowledgement would unlock it.
func (s *Session) handleEvent(e *gulmv1.Event) {
	if s.owner.Event(e) {
		return
	}
	s.Pipe.Unclaimed.Note(e)
	if e.GetKind() == gulmv1.EventKind_EVENT_KIND_DENIED && e.GetToken() == 0 {
		s.AcknowledgeEnd(e.GetLock())
	}
}

// IsPaused reports whether the master has a doubt open.
func (s *Session) IsPaused() bool {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	return s.Pipe.Paused()
}

// awaitsTakeover reports whether this process continues a session, and no heartbeat was acknowledged yet. Until then a stream may
// lead to a replaced master that has missed the login and requests before it, so the next stream replaces all that it has told.
func (s *Session) awaitsTakeover() bool { return s.Numbers.First != 0 && !s.Pipe.Settled.IsConfirmed() }

// Term returns the Raft term of the newest master that the session has reached.
func (s *Session) Term() uint64 {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	return s.seen.Term
}

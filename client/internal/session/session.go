package session

import (
	"time"

	"lock_gulmd/client/internal/lockstate"
	"lock_gulmd/client/internal/logpos"
	"lock_gulmd/client/internal/route"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
)

// streamSession is the node as a stream.Session.
type streamSession struct{ *Node }

func (n streamSession) Attach() *gulmv1.SessionRequest {
	attach := &gulmv1.SessionRequest{}
	checked := n.machine.addPosition(attach)

	n.mu.Lock()
	defer n.mu.Unlock()
	n.machine.requestStream(checked)
	listSettled := n.awaitsTakeover()
	if listSettled {
		n.pipe.Settled.DropAll()
	}
	attach.Confirmed = n.pipe.Confirmed()
	attach.Attach = &gulmv1.Attach{
		Session: n.session, LoginId: n.loginID, Node: n.cfg.Node, SeenTerm: n.seenTerm, SeenIndex: n.seen.Index, SeenMore: n.seenMore,
		Confirmed: attach.GetConfirmed(), ExpiryMs: n.Expiry().Milliseconds(), ListSettled: listSettled,
	}
	return attach
}

// raiseExpiry takes a longer expiry time that the servers have committed for this session.
func (n *Node) raiseExpiry(expiry time.Duration) {
	d, _ := timing.ForNode(n.heartbeatRate, expiry) // the login has checked a shorter one
	n.live.Extend(d)
	n.servers.SetExpiry(expiry)
	n.servers.Remember()
	n.log.Info("expiry time is raised", "dur", expiry)
}

func (n streamSession) Resume(a *gulmv1.Attached) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	told := logpos.Position{Log: a.GetLog(), Term: a.GetTerm(), Index: a.GetSeenIndex()}
	if err := n.machine.enterStream(told, a.GetDoubt()); err != nil {
		return err
	}
	n.pipe.SpoilLostWrites(n.seen.Term, a.GetValuesLost())
	n.pipe.LostTokens = a.GetLostTokens()
	n.seenMore = n.seenMore && n.seen.Term == a.GetTerm()
	n.seen = told
	n.toldExpiry = 0
	if !a.GetDoubt() {
		n.seenTerm = told.Term
		n.toldExpiry = time.Duration(a.GetExpiryMs()) * time.Millisecond
	}
	n.machine.takesOver.Store(false)
	if n.awaitsTakeover() {
		n.pipe.StartAfter(a.GetApplied()) // an earlier process has sent them
	}
	n.driver.resume()
	n.pipe.Restart()
	n.order = lockstate.NewStream(a, n.pipe.Numbered())
	n.pipe.SetPaused(a.GetDoubt())
	return nil
}

func (n streamSession) Connected(addr string) {
	n.events.Put(Event{Kind: EventConnected, At: time.Now(), Server: addr})
}

func (n streamSession) Disconnected(addr string, why error) {
	n.events.Put(Event{Kind: EventDisconnected, At: time.Now(), Server: addr, Err: why})
}

func (n streamSession) Expire(why error) { n.expire(why) }

func (n streamSession) Wake() <-chan struct{} { return n.pipe.Wake() }

func (n streamSession) Fill(message *gulmv1.SessionRequest, now time.Time) {
	if message.GetBeat() != 0 {
		n.machine.addReports(message, now)
		if n.isPaused() {
			n.machine.addPosition(message)
		}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	message.Requests = n.pipe.NextBatch()
	message.Confirmed = n.pipe.Confirmed()
	message.KernelLocks = n.driver.nextKernelLocks()
}

func (n streamSession) UnusedLocks() uint64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.unusedLocks()
}

func (n streamSession) Handle(message *gulmv1.SessionReply, addr string) error {
	_ = n.live.Check() // notices the end of a silence, so that the grants of this message count as later
	n.mu.Lock()
	_ = n.settleLeases() // the calls of each lockspace report it
	err := n.handleReplies(message, addr)
	n.noteProgress()
	expiry, seen := n.toldExpiry, n.seen.Index
	n.mu.Unlock()
	if err != nil {
		return err
	}
	// Only with an index of this stream would the node's position show a loss of the entry that has raised the expiry time.
	if index := message.GetIndex(); index != 0 && seen >= index && expiry > n.Expiry() {
		n.raiseExpiry(expiry)
	}

	n.machine.guard.Note(message)
	if servers := message.GetServers(); len(servers) > 0 {
		n.servers.Replace(servers)
	}
	n.driver.handle(message)
	if n.cfg.OnEndJob != nil {
		for _, order := range message.GetEndJobs() {
			n.cfg.OnEndJob(order)
		}
	}
	if message.GetShed() {
		n.shedCaches()
		if n.cfg.OnShed != nil {
			n.cfg.OnShed(message.GetShedAbove())
		}
		n.events.Put(Event{Kind: EventShed, At: time.Now(), Server: addr})
	}
	return nil
}

// handleReplies checks and records a message, and passes its results on.
func (n *Node) handleReplies(message *gulmv1.SessionReply, addr string) error {
	if index := message.GetIndex(); index != 0 && index < n.seen.Index {
		return route.ErrBehind
	}
	if n.err != nil {
		return nil
	}
	if err := n.machine.notePosition(message); err != nil {
		return err
	}
	for _, r := range message.GetReplies() {
		if r.GetReason() == reasonOutOfOrder {
			return gulmerr.New(gulmerr.ErrOutOfOrder, "server %s misses a request before number %d", addr, r.GetSeq())
		}
	}
	n.pipe.Settled.Note(message)
	n.order.Handle(message, receiver{n})
	return nil
}

// reasonOutOfOrder is the only reason that does not answer a request.
const reasonOutOfOrder = "OUT_OF_ORDER"

// receiver is the node as an lockstate.Receiver. The node's lock is held.
type receiver struct{ *Node }

func (n receiver) Confirmed() uint64 { return n.pipe.Confirmed() }

func (n receiver) Unplaced() { n.seenMore = true }

func (n receiver) Reply(r *gulmv1.Reply) { n.pipe.HandleReply(r) }

func (n receiver) Event(e *gulmv1.Event) { n.handleEvent(e) }

func (n receiver) Journal(e *gulmv1.JournalEvent) { n.handleJournalEvent(e) }

func (n receiver) View(e *gulmv1.ViewEvent) { n.driver.handleViewEvent(e) }

func (n receiver) Index(index uint64) { n.seen.Index, n.seenMore = index, false }

// handleEvent passes an event to its lock or range. A denied lock that was left with its lockspace
// is not known any more: the denial is acknowledged here. One with a token is that of a conversion: the lock may be
// one of an earlier process and still in use, and the acknowledgement would unlock it.
func (n *Node) handleEvent(e *gulmv1.Event) {
	if l := n.locks[e.GetLock()]; l != nil {
		l.handleEvent(e)
		return
	}
	if c := n.ranges[e.GetLock()]; c != nil {
		c.handleEvent(e)
		return
	}
	n.pipe.Unclaimed.Note(e)
	if e.GetKind() == gulmv1.EventKind_EVENT_KIND_DENIED && e.GetToken() == 0 {
		n.acknowledgeEnd(e.GetLock())
	}
}

// isPaused reports whether the master has a doubt open.
func (n *Node) isPaused() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.pipe.Paused()
}

func (n *Node) masterTerm() uint64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.seen.Term
}

// awaitsTakeover reports whether this process continues a session, and no heartbeat was acknowledged yet. Until then a stream may
// lead to a replaced master that has missed the login and requests before it, so the next stream replaces all that it has told.
func (n *Node) awaitsTakeover() bool { return n.firstLock != 0 && !n.pipe.Settled.IsConfirmed() }

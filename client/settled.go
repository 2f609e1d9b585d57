package client

import (
	"slices"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// settledLifetime frees the list for lockspaces that never call Recalled. A later Recall only takes longer.
const settledLifetime = 10 * time.Minute

// settledLocks are the locks of an earlier process that Recall can take over without a request; see DESIGN.md. Removing an entry
// is always safe. The node's lock protects it.
type settledLocks struct {
	// spaces has the locks by the number of their lockspace, and by their own. The servers have each as it stands here, or an
	// event for it is on its way.
	spaces map[uint32]map[uint64]settledLock
	// confirmed is when the first heartbeat was acknowledged. Until then Dial has not returned, so nothing uses the list.
	confirmed time.Time
}

// settledLock is a granted lock that has nothing outstanding at the servers.
type settledLock struct {
	name  string
	token uint64
	mode  Mode
}

// awaitsTakeover reports whether this process continues a session, and no heartbeat was acknowledged yet. Until then a stream may
// lead to a replaced master that has missed the login and requests before it, so the next stream replaces all that it has told.
func (n *Node) awaitsTakeover() bool { return n.firstLock != 0 && n.pipe.settled.confirmed.IsZero() }

// startAfter gives all requests numbers above applied. Only the round trip probe, which may be applied twice, can have one by then.
func (p *pipeline) startAfter(applied uint64) {
	for _, r := range p.window {
		r.sent = false
	}
	p.window, p.queue, p.confirmed = nil, slices.Concat(p.window, p.queue), applied
}

// note takes a message of the servers, before any other part of the node acts on it.
func (s *settledLocks) note(m *gulmv1.SessionReply) {
	for _, l := range m.GetSettled() {
		s.add(l)
	}
	for _, e := range m.GetEvents() {
		s.drop(e.GetLock()) // the conversion of Recall makes the servers repeat a blocking callback
	}
	if m.GetAttached().GetDoubt() {
		s.spaces = nil
	}
	switch {
	case m.GetBeat() == 0:
	case s.confirmed.IsZero():
		s.confirmed = time.Now()
	case s.spaces != nil && time.Since(s.confirmed) > settledLifetime:
		s.spaces = nil
	}
}

func (s *settledLocks) add(l *gulmv1.HeldLock) {
	if l.GetLock() < FirstOwnNumber {
		return // not for Recall
	}
	if s.spaces == nil {
		s.spaces = map[uint32]map[uint64]settledLock{}
	}
	space := l.GetLockspace()
	if s.spaces[space] == nil {
		s.spaces[space] = map[uint64]settledLock{}
	}
	s.spaces[space][l.GetLock()] = settledLock{name: string(l.GetName()), token: l.GetToken(), mode: Mode(l.GetMode())}
}

// noteRequest drops the locks that a request may change. The servers send no event for these.
func (s *settledLocks) noteRequest(r *gulmv1.Request) {
	switch op := r.GetOp(); {
	case len(s.spaces) == 0, reads(op), op == gulmv1.Op_OP_ENTER_VIEW, op == gulmv1.Op_OP_CONFIRM_VIEW:
	case aboutLock(op):
		s.drop(r.GetLock())
	default:
		delete(s.spaces, r.GetLockspace())
	}
}

func (s *settledLocks) drop(number uint64) {
	for _, locks := range s.spaces {
		delete(locks, number)
	}
}

// take removes a lock from the list and returns its token, if the servers have it on this resource and in this mode.
func (s *settledLocks) take(space uint32, number uint64, name string, mode Mode) (token uint64, ok bool) {
	l, listed := s.spaces[space][number]
	delete(s.spaces[space], number)
	return l.token, listed && l.name == name && l.mode == mode
}

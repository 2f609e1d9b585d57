package stream

import (
	"slices"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// FirstOwnNumber is client.FirstOwnNumber.
const FirstOwnNumber = 1 << 63

// SettledLifetime frees the list for lockspaces that never call Recalled. A later Recall only takes longer.
const SettledLifetime = 10 * time.Minute

// SettledLocks are the locks of an earlier process that Recall can take over without a request. Removing an entry
// is always safe. The node's lock protects it.
type SettledLocks struct {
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
	mode  gulmv1.Mode
}

// StartAfter gives all requests numbers above applied. Only the round trip probe, which may be applied twice, can have one by then.
func (p *Pipeline) StartAfter(applied uint64) {
	for _, r := range p.window {
		r.sent = false
	}
	p.window, p.queue, p.confirmed = nil, slices.Concat(p.window, p.queue), applied
}

// Note takes a message of the servers, before any other part of the node acts on it.
func (s *SettledLocks) Note(m *gulmv1.SessionReply) {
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
	case s.spaces != nil && time.Since(s.confirmed) > SettledLifetime:
		s.spaces = nil
	}
}

func (s *SettledLocks) add(l *gulmv1.HeldLock) {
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
	s.spaces[space][l.GetLock()] = settledLock{name: string(l.GetName()), token: l.GetToken(), mode: l.GetMode()}
}

// noteRequest drops the locks that a request may change. The servers send no event for these.
func (s *SettledLocks) noteRequest(r *gulmv1.Request) {
	switch op := r.GetOp(); {
	case len(s.spaces) == 0, reads(op), op == gulmv1.Op_OP_ENTER_VIEW, op == gulmv1.Op_OP_CONFIRM_VIEW:
	case AboutLock(op):
		s.drop(r.GetLock())
	default:
		delete(s.spaces, r.GetLockspace())
	}
}

func (s *SettledLocks) drop(number uint64) {
	for _, locks := range s.spaces {
		delete(locks, number)
	}
}

// Take removes a lock from the list and returns its token, if the servers have it on this resource and in this mode.
func (s *SettledLocks) Take(space uint32, number uint64, name string, mode gulmv1.Mode) (token uint64, ok bool) {
	l, listed := s.spaces[space][number]
	delete(s.spaces[space], number)
	return l.token, listed && l.name == name && l.mode == mode
}

// Has reports whether a lock is listed in this mode.
func (s *SettledLocks) Has(space uint32, number uint64, mode gulmv1.Mode) bool {
	l, listed := s.spaces[space][number]
	return listed && l.mode == mode
}

// IsConfirmed reports whether a heartbeat was acknowledged.
func (s *SettledLocks) IsConfirmed() bool { return !s.confirmed.IsZero() }

// DropSpace removes the locks of a lockspace from the list.
func (s *SettledLocks) DropSpace(space uint32) { delete(s.spaces, space) }

// DropAll empties the list.
func (s *SettledLocks) DropAll() { s.spaces = nil }

// AboutLock reports whether a request changes a lock.
func AboutLock(op gulmv1.Op) bool { return op >= gulmv1.Op_OP_LOCK && op <= gulmv1.Op_OP_CANCEL }

// reads reports whether a request changes nothing that the node relies on.
func reads(op gulmv1.Op) bool {
	return op == gulmv1.Op_OP_QUERY || op == gulmv1.Op_OP_RANGE_TEST || op == gulmv1.Op_OP_ADMIT
}

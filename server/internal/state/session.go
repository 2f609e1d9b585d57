package state

import (
	"cmp"
	"fmt"
	"slices"

	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
)

// numbers is what makes the requests of one session apply exactly once.
type numbers struct {
	session   uint64
	applied   uint64 // highest request applied
	confirmed uint64 // every reply up to here has arrived
	seen      uint64 // log index of the last command in which it took part
	kept      []kept // replies after confirmed, in order, without gaps
}

type kept struct {
	seq uint64
	lock.Reply
}

func (s *State) searchNumbers(session uint64) (int, bool) {
	return slices.BinarySearchFunc(s.numbers, session, func(n numbers, session uint64) int { return cmp.Compare(n.session, session) })
}

func (s *State) findNumbers(session uint64) *numbers {
	if i, ok := s.searchNumbers(session); ok {
		return &s.numbers[i]
	}
	return nil
}

func (s *State) openNumbers(session uint64) {
	if i, ok := s.searchNumbers(session); !ok {
		s.numbers = slices.Insert(s.numbers, i, numbers{session: session})
	}
}

func (s *State) closeNumbers(session uint64) {
	if i, ok := s.searchNumbers(session); ok {
		s.numbers = slices.Delete(s.numbers, i, i+1)
	}
}

// checkNumbers returns what is inconsistent among the request numbers.
func (s *State) checkNumbers() error {
	sessions := s.members.Sessions()
	if len(sessions) != len(s.numbers) {
		return fmt.Errorf("%d sessions have %d request numbers", len(sessions), len(s.numbers))
	}
	for i := range s.numbers {
		n := &s.numbers[i]
		if n.session != sessions[i].Number || n.seen > s.index || n.confirmed+uint64(len(n.kept)) != n.applied {
			return fmt.Errorf("session %d: %d applied, %d confirmed, %d kept, seen at %d of %d",
				n.session, n.applied, n.confirmed, len(n.kept), n.seen, s.index)
		}
		for j := range n.kept {
			if n.kept[j].seq != n.confirmed+uint64(j)+1 {
				return fmt.Errorf("session %d keeps reply %d at place %d after %d", n.session, n.kept[j].seq, j, n.confirmed)
			}
		}
	}
	return nil
}

// confirm forgets the replies up to seq.
func (n *numbers) confirm(seq uint64) {
	if seq <= n.confirmed || seq > n.applied {
		return
	}
	n.kept = n.kept[:copy(n.kept, n.kept[seq-n.confirmed:])]
	n.confirmed = seq
}

// skippedNumbers is more than the requests of a session that can be on their way.
const skippedNumbers = 1 << 32

// skip ends the numbers of a process that has ended: its requests that come now are taken for applied ones.
func (n *numbers) skip() {
	n.applied += skippedNumbers
	n.confirmed = n.applied
	n.kept = nil
}

// again returns the reply that a request got when it was applied, and false if
// the session has confirmed it since and needs it no more.
func (n *numbers) again(seq uint64) (lock.Reply, bool) {
	if seq <= n.confirmed {
		return lock.Reply{}, false
	}
	return n.kept[seq-n.confirmed-1].Reply, true
}

func (s *State) applyBatch(index uint64, b *Batch) Result {
	count := 0
	for i := range b.Groups {
		count += len(b.Groups[i].Requests)
	}
	r := Result{Replies: make([]Reply, 0, count)}
	for i := range b.Groups {
		s.applyGroup(index, &b.Groups[i], &r)
	}
	return r
}

func (s *State) applyGroup(index uint64, g *Group, r *Result) {
	session, known := s.members.Session(g.Session)
	if !known || session.Expired {
		why := reason.NoSession
		if known {
			why = reason.NodeExpired
		}
		for i := range g.Requests {
			s.mark(r)
			r.add(g.Session, g.Requests[i].Seq, lock.Reply{Reason: why})
		}
		return
	}

	s.members.SawNode(session.Node, index)
	n := s.findNumbers(g.Session)
	n.seen = index
	n.confirm(g.Confirmed)
	for i := range g.Requests {
		s.mark(r)
		s.applyRequest(n, &g.Requests[i], r)
		s.takeNotes(r)
	}
}

// applyRequest applies a request once. One that is not the next in line, and any while a
// doubt is open, is refused with OutOfOrder, one for whose reply there is no room with
// Unconfirmed. These leave no trace: the session sends the request again.
func (s *State) applyRequest(n *numbers, req *Request, r *Result) {
	if s.doubt.Open() {
		r.add(n.session, req.Seq, lock.Reply{Reason: reason.OutOfOrder})
		return
	}
	if req.Seq <= n.applied {
		if reply, ok := n.again(req.Seq); ok {
			r.add(n.session, req.Seq, reply)
		}
		return
	}
	if req.Seq != n.applied+1 {
		r.add(n.session, req.Seq, lock.Reply{Reason: reason.OutOfOrder})
		return
	}
	if s.limits.InFlight > 0 && uint64(len(n.kept)) >= s.limits.InFlight {
		r.add(n.session, req.Seq, lock.Reply{Reason: reason.Unconfirmed})
		return
	}
	reply := s.request(lock.Session(n.session), req)
	n.applied = req.Seq
	n.kept = append(n.kept, kept{req.Seq, reply})
	r.add(n.session, req.Seq, reply)
}

// isProgram reports whether a node daemon has logged a session in for one of its programs.
func (s *State) isProgram(session lock.Session) bool {
	x, _ := s.members.Session(uint64(session))
	return x.Program.Daemon != 0
}

func (s *State) request(session lock.Session, req *Request) lock.Reply {
	if why := s.checkMounted(session, req); why != reason.None {
		return lock.Reply{Reason: why}
	}
	if why := s.checkLeasesOnly(req); why != reason.None {
		return lock.Reply{Reason: why}
	}

	switch req.Op {
	case OpLock:
		if req.Flags&lock.Delegation != 0 && s.Level() >= 2 && s.isProgram(session) { // any local user is one, and no limit binds reports
			return lock.Reply{Reason: reason.Invalid}
		}
		return s.lockAndAnnounce(session, req)
	case OpConvert:
		return s.locks.Convert(session, lock.ConvertRequest{
			ID: req.Lock, Mode: req.Mode, Flags: req.Flags, Value: req.Value, WaitOptions: req.WaitOptions,
		})
	case OpUnlock:
		return s.locks.Unlock(session, lock.UnlockRequest{ID: req.Lock, Flags: req.Flags, Value: req.Value})
	case OpCancel:
		return s.locks.Cancel(session, req.Lock)
	case OpInUse:
		if req.Flags&lock.Cached != 0 {
			return s.locks.MayBeUnused(session, req.Lock)
		}
		return s.locks.InUse(session, req.Lock)
	case OpAdmit:
		return s.locks.Admit(session, req.Lock, req.Owner, req.Flags)
	case OpJoin:
		return s.join(session, req)
	case OpLeave:
		if req.Flags&^LeaveForce != 0 {
			return lock.Reply{Reason: reason.Invalid}
		}
		if v := s.views.View(req.Lockspace); v != nil && v.Member(uint64(session)) != nil {
			return lock.Reply{Reason: reason.InUse}
		}
		return s.locks.Leave(session, req.Lockspace, req.Flags&LeaveForce != 0)
	case OpPurge:
		return s.purge(session, req)
	case OpMount, OpMounted, OpRecovered, OpUnmount, OpWithdraw:
		return s.journalRequest(session, req)
	case OpRangeLock, OpRangeUnlock, OpRangeTest, OpRangeClose:
		return s.rangeRequest(session, req)
	case OpEnterView, OpConfirmView, OpLeaveView:
		return s.viewRequest(session, req)
	case OpQuery:
		return s.locks.Query(session, lock.QueryRequest{
			Lockspace: req.Lockspace, Name: req.Name, Mode: req.Mode, ID: req.Lock, Owner: req.Owner,
		})
	case OpDrop:
		return s.drop(session, req)
	}
	return lock.Reply{Reason: reason.Invalid}
}

func (s *State) join(session lock.Session, req *Request) lock.Reply {
	if req.Flags&^(JoinExclusive|JoinExisting|JoinKeepValues|JoinFairRanges) != 0 {
		return lock.Reply{Reason: reason.Invalid}
	}
	switch x, _ := s.members.Session(uint64(session)); {
	case !x.Program.MayJoin(string(req.Name)):
		return lock.Reply{Reason: reason.Permission}
	case x.Flags.Has(member.Unfenced) && req.Policy != retained.PolicyLease:
		return lock.Reply{Reason: reason.NoFence}
	case s.pinForbidsJoin(&x):
		return lock.Reply{Reason: reason.WatchdogPinned}
	}
	share := uint64(0)
	if limit := s.limits.Lockspaces; limit > 0 && member.LastQuarter(uint64(s.locks.Counts().Lockspaces), limit) {
		share = s.members.Share(limit)
	}
	defer s.barManual()
	return s.locks.Join(session, lock.JoinRequest{
		Name: req.Name, Policy: req.Policy, ValueLen: req.ValueLen, Exclusive: req.Flags&JoinExclusive != 0,
		Lease: req.Lease, MinLease: s.leastLease(session),
		Existing: req.Flags&JoinExisting != 0, KeepValues: req.Flags&JoinKeepValues != 0, FairRanges: req.Flags&JoinFairRanges != 0,
		Share: share,
	})
}

// purge releases orphans of the session's own node: those that the session with
// the number in req.Lock left, or all with 0. With the flag Cached it releases the locks in a lockspace that an earlier
// process of the session has requested, whose numbers are below req.Lock. The reply counts them in Number.
func (s *State) purge(session lock.Session, req *Request) lock.Reply {
	if req.Flags == lock.Cached {
		return s.locks.ReleaseEarlier(session, req.Lockspace, req.Lock)
	}
	from, _ := s.members.Session(uint64(session))
	return lock.Reply{Outcome: lock.Unlocked, Number: uint32(s.locks.Purge(from.Node, lock.Session(req.Lock)))}
}

func (r *Result) add(session, seq uint64, reply lock.Reply) {
	r.Replies = append(r.Replies, Reply{session, seq, reply})
}

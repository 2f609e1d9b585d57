package client

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"lock_gulmd/client/internal/lockstate"
	"lock_gulmd/client/internal/order"
	"lock_gulmd/client/internal/pipeline"
	"lock_gulmd/client/internal/witness"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// The servers may lose the newest entries of their log, if disks fail together with the power. Then a
// node reports what it holds. It is expired if the servers do not know all of that. Otherwise it goes
// on, and lets the servers know again how its locks are.

// locksPerReport keeps a message with holdings below the servers' limit of 1 MiB, also with the longest names.
const locksPerReport = 2048

// holdings returns what the node holds and waits for, in as many messages as are needed.
func (n *Node) holdings() []*gulmv1.SessionRequest {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.pipe.Settled.DropAll() // these are not reported, so nothing would notice that one is lost
	var locks []*gulmv1.HeldLock
	for _, l := range n.locks {
		// A conversion is left out, so that the servers list theirs as differing: it may be an earlier one.
		waits := l.state.Queued() && l.call.isLock()
		if waits || l.isHeld() && !l.unreported || l.isUnused() {
			locks = append(locks, &gulmv1.HeldLock{
				Lock: l.number, Mode: gulmv1.Mode(l.mode()), Waits: waits, Lockspace: l.space.number, Name: []byte(l.name),
			})
		}
	}

	var parts []*gulmv1.SessionRequest
	for len(locks) > locksPerReport {
		parts = append(parts, &gulmv1.SessionRequest{Holdings: &gulmv1.Holdings{Locks: locks[:locksPerReport]}})
		locks = locks[locksPerReport:]
	}
	if n.isWithdrawing() {
		n.pipe.Others.Note()
	}
	others := n.pipe.Others.Position(n.seen.Term)
	return append(parts, &gulmv1.SessionRequest{Holdings: &gulmv1.Holdings{
		Locks: locks, OthersTerm: others.Term, OthersIndex: others.Index, Doubts: n.doubts, Last: true,
	}})
}

// isWithdrawing reports whether the servers have yet to retain locks that this process has forgotten. These can be neither compared
// nor corrected, so the withdrawal counts as a lost one.
func (n *Node) isWithdrawing() bool {
	return slices.ContainsFunc(n.pipe.Pending(), func(r *pipeline.Request) bool { return r.Msg.GetOp() == gulmv1.Op_OP_WITHDRAW })
}

// resume prepares the session for a stream that the servers have attached. After an error nothing has changed.
func (n *Node) resume(a *gulmv1.Attached) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if a.GetLost() && n.isWithdrawing() {
		return gulmerr.New(gulmerr.ErrUnavailable, "a withdrawal began after this node had reported its locks")
	}
	n.pipe.SpoilLostWrites(n.seen.Term, a.GetValuesLost())
	n.pipe.LostTokens = a.GetLostTokens()
	n.seenMore = n.seenMore && n.seen.Term == a.GetTerm()
	n.seen = witness.Position{Term: a.GetTerm(), Index: a.GetSeenIndex()}
	n.kernelLocks = nil // another stream has the question
	newest := a.GetNewestDoubt()
	earlier := slices.DeleteFunc(slices.Clone(n.doubts), func(d *gulmv1.Doubt) bool { return d.GetIndex() >= newest.GetIndex() })
	n.doubts = append(earlier, newest)
	if a.GetLost() {
		n.pipe.GoBack(a.GetApplied(), n.corrections(a))
		n.events.Put(Event{Kind: EventForgotten, At: time.Now()})
		n.log.Warn("lock servers have lost their newest log entries; the locks of this node are still held")
	}
	n.takesOver = false
	if n.awaitsTakeover() {
		n.pipe.StartAfter(a.GetApplied()) // an earlier process has sent them
	}
	for _, ls := range n.spaces {
		if ls.membership != nil {
			signal(ls.membership.resumed)
		}
	}
	n.pipe.Restart()
	n.order = order.New(a, n.pipe.Numbered())
	n.pipe.SetPaused(a.GetDoubt())
	return nil
}

// corrections returns the requests after which the servers have all locks as this node has them, or had them before its
// unanswered requests.
func (n *Node) corrections(a *gulmv1.Attached) []*pipeline.Request {
	applied := a.GetApplied()
	asked := map[uint64]*pipeline.Request{} // for each lock the first request that the servers get again
	for _, r := range slices.Backward(n.pipe.Pending()) {
		if pipeline.AboutLock(r.Msg.GetOp()) {
			asked[r.Msg.GetLock()] = r
		}
		r.GrantLost = r.GrantLost || r.LockedBy > applied
	}
	lowered := n.limitWeakenings(a)
	var requests []*pipeline.Request
	add := func(op gulmv1.Op, lock uint64, mode Mode) {
		requests = append(requests, &pipeline.Request{Msg: &gulmv1.Request{Op: op, Lock: lock, Mode: gulmv1.Mode(mode)}})
	}

	for _, d := range a.GetDiffering() {
		l, r := n.locks[d.GetLock()], asked[d.GetLock()]
		var c *call
		if l != nil {
			c = l.call
		}
		switch {
		case r != nil && r.IsForNewLock(applied), c != nil && c.isLock() && l.isLost(applied):
			add(gulmv1.Op_OP_UNLOCK, d.GetLock(), NL) // the servers have an earlier lock with this number
		case r != nil && (!r.IsNew(applied) || r.MayRepeat):
		case r != nil && r.Msg.GetOp() == gulmv1.Op_OP_UNLOCK:
			r.Barrier = r.Barrier || d.GetWaits() // it is the correction
		case c != nil && l.state.Queued() && !l.isLost(applied):
			// An event follows.
		case l == nil && r == nil:
			if !n.mayBeEarlier(d) {
				add(gulmv1.Op_OP_UNLOCK, d.GetLock(), NL)
			}
		default:
			if d.GetWaits() {
				add(gulmv1.Op_OP_CANCEL, d.GetLock(), NL)
			}
			// Also if the modes are equal: another node's repeated unlock may grant the conversion before the cancel arrives.
			if l != nil && !lowered[l.number] && (d.GetWaits() || Mode(d.GetMode()) != l.mode()) {
				add(gulmv1.Op_OP_CONVERT, l.number, meet(l.mode(), Mode(d.GetMode())))
			}
		}
	}
	// The grant or denial of a request that is corrected must not be taken for that of the next one.
	if len(requests) > 0 {
		requests[len(requests)-1].Barrier = true
	}
	return append(requests, n.repeatCalls(a, asked)...)
}

// repeatCalls returns the answered requests of unfinished calls that the servers need again. asked has the first unanswered request of each lock.
func (n *Node) repeatCalls(a *gulmv1.Attached, asked map[uint64]*pipeline.Request) (requests []*pipeline.Request) {
	applied, differs := a.GetApplied(), map[uint64]bool{}
	for _, d := range a.GetDiffering() {
		differs[d.GetLock()] = true
	}
	for _, l := range n.locks {
		c := l.call
		if c == nil {
			continue
		}
		// The servers list each conversion that they have queued or granted. Their log may have rejected what the lost entries queued.
		r := asked[l.number]
		rejected := !c.isLock() && !differs[l.number] && (r == nil || r.IsNew(applied))
		askAgain, cancelAgain := l.state.EntriesLost(rejected || l.isLost(applied))
		if askAgain {
			requests = append(requests, l.requestAgain())
		}
		if cancelAgain {
			requests = append(requests, l.cancelRequest())
		}
	}
	return requests
}

// requestAgain replaces the answered request of the call with a new one.
func (l *claim) requestAgain() *pipeline.Request {
	old := l.call.req
	l.call.req = &pipeline.Request{Msg: proto.CloneOf(old.Msg), Done: old.Done, Of: l, Droppable: old.Droppable, Recalls: old.Recalls}
	return l.call.req
}

// grantMessage is a reply or an event that grants a call.
type grantMessage interface {
	GetMode() gulmv1.Mode
	GetToken() uint64
	GetStatus() uint32
	GetValue() []byte
}

// declines undoes a grant from before a loss of entries, and reports whether it did. The entry with the grant may have been replaced by the lost
// ones before it was committed. Then others have had the lock since, with greater tokens, and may have failed with it.
func (l *claim) declines(grant grantMessage) bool {
	pipe, c := &l.space.node.pipe, l.call
	if c == nil || pipe.LostTokens == 0 || grant.GetToken() > pipe.LostTokens {
		return false
	}
	// The node has held these throughout, at least shared.
	if c.flags&(AdoptOrphan|reported) != 0 || c.flags&DelegateInodes != 0 && !c.isLock() {
		return false
	}
	if len(grant.GetValue()) > 0 && c.flags&Value != 0 { // also for the next grant: the block may end with this lock, and return as zeros
		l.state.ValueStatus(lockstate.Status(ValueNotValid))
	}
	out, declined := l.state.Decline(lockstate.Mode(grant.GetMode()), lockstate.Status(grant.GetStatus()))
	if !declined {
		return false
	}
	pipe.Push(l.undoRequest())
	if !out.Result.Ends() {
		pipe.Push(l.requestAgain())
	}
	l.follow(out, nil)
	return true
}

// undoRequest returns the request that undoes the grant of the call. A lock that an earlier process has left to this node stays with the node.
func (l *claim) undoRequest() *pipeline.Request {
	if !l.call.isLock() {
		kept := l.call.flags & (cached | Persistent | NoBlocking)
		return &pipeline.Request{Msg: &gulmv1.Request{Op: gulmv1.Op_OP_CONVERT, Lock: l.number, Mode: gulmv1.Mode(l.mode()), Flags: uint32(kept)}}
	}
	l.space.abandoned++
	return &pipeline.Request{
		Msg:  &gulmv1.Request{Op: gulmv1.Op_OP_UNLOCK, Lock: l.number, Flags: uint32(AdoptOrphan)},
		Done: func(*gulmv1.Reply, error) { l.space.removeAbandoned() },
	}
}

// limitWeakenings keeps the weakenings that the servers have not heard of within the mode that the servers have: if they have lost
// the grant, such a request would wait. It returns the locks that have one, or an unlock.
func (n *Node) limitWeakenings(a *gulmv1.Attached) (lowered map[uint64]bool) {
	modes := map[uint64]Mode{} // what the servers will have when a request arrives, if that is not the lock's present mode
	for _, d := range a.GetDiffering() {
		modes[d.GetLock()] = Mode(d.GetMode())
	}
	lowered = map[uint64]bool{}
	for _, r := range n.pipe.Pending() {
		op, number := r.Msg.GetOp(), r.Msg.GetLock()
		l := n.locks[number]
		theirs, listed := modes[number]
		if !listed && l != nil {
			theirs = l.mode()
		}
		switch {
		case !r.IsNew(a.GetApplied()), l != nil && l.call != nil && l.call.req == r:
		case op == gulmv1.Op_OP_LOCK && (!r.MayRepeat || !listed):
			modes[number] = Mode(r.Msg.GetMode())
		case op == gulmv1.Op_OP_UNLOCK:
			lowered[number] = true
			delete(modes, number)
		case op == gulmv1.Op_OP_CONVERT:
			lowered[number] = true
			r.Msg = proto.CloneOf(r.Msg) // the previous stream may still read it
			r.Msg.Mode = gulmv1.Mode(meet(Mode(r.Msg.GetMode()), theirs))
			if theirs < PW && Flag(r.Msg.GetFlags())&Value != 0 {
				r.Msg.Flags |= uint32(SpoilValue) // of several writes, only an early one might count
			}
		}
	}
	return lowered
}

// mayBeEarlier reports whether a lock that this process does not know may be one of an earlier process, and still in use.
// Then only Release or ReleaseEarlier may end it.
func (n *Node) mayBeEarlier(d *gulmv1.HeldLock) bool {
	if n.firstLock == 0 || d.GetLock() < FirstOwnNumber {
		return d.GetLock() < n.firstLock
	}
	for _, ls := range n.spaces {
		if ls.recalled && (ls.number == d.GetLockspace() || d.GetLockspace() == 0) { // older servers name no lockspace
			return false
		}
	}
	return true
}

// isLost reports whether the servers have queued the call's request and lost it since; applied is the
// newest request that they know.
func (l *claim) isLost(applied uint64) bool {
	return l.state.Queued() && l.call.req.Msg.GetSeq() > applied
}

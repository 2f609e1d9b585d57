package state

import (
	"fmt"
	"slices"

	"lock_gulmd/server/internal/state/byterange"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
)

// Apply carries out the command at a log index, which only grows; stamp is the
// master's clock in unix milliseconds when it proposed, kept for display. The
// caller owns the result; nothing of the command is kept.
func (s *State) Apply(index uint64, stamp int64, c Command) Result {
	s.begin(index, stamp)
	server := s.entering(c)
	result := s.apply(index, stamp, c)
	s.noteCommand(c, &result)
	s.finish(index, stamp, &result)
	// A server's return may end its fence although its login is still blocked. Level 1 has the digest of a result
	// that does not name it then, so it is named afterwards.
	if server.Name != "" && s.entering(c).State != server.State {
		result.Node = server.Name
	}
	if invariants {
		s.mustHold(c)
	}
	return result
}

// begin comes before the change at a log index.
func (s *State) begin(index uint64, stamp int64) {
	s.locks.SetLevel(s.Level())
	s.locks.Begin(index, stamp)
	s.journals.SetLevel(s.Level())
	s.journals.Begin(index, stamp)
	s.views.SetLevel(s.Level())
	s.views.Begin(index, stamp)
}

// finish completes the result of a change, and adds it to the running digest.
func (s *State) finish(index uint64, stamp int64, result *Result) {
	s.index = index
	result.Events = s.locks.TakeEvents()
	result.Waits = s.locks.TakeWaitEnds()
	result.Journals = s.journals.TakeEvents()
	result.Views = s.views.TakeEvents()
	s.takeNotes(result)
	s.noteJournals(result.Notes)
	s.keepEvents(index, stamp)
	result.Watched = s.locks.Watched() > 0 || s.Level() >= byterange.BoundedLevel && s.locks.Counts().Ranges.Waiting > 0
	result.Releasing = s.locks.Releasing() > 0
	s.digest = s.digest*0x9e3779b97f4a7c15 + result.sum(index) ^ s.totals()
}

// apply hands each command to its rule.
func (s *State) apply(index uint64, stamp int64, c Command) Result {
	switch c := c.(type) {
	// Locks.
	case *Batch:
		return s.applyBatch(index, c)
	case Deny:
		return s.deny(c)
	case ContinueRelease:
		s.releaseRetained()
		return Result{}
	case EndHolds:
		return s.endHolds(c)
	case InvalidateValues:
		return s.invalidateValues(c)
	case DropValues:
		return s.dropValues(c)

	// Sessions and nodes.
	case Login:
		return s.login(c, index, stamp)
	case Logout:
		if s.pinForbidsLogout(&c) {
			return Result{Reason: reason.WatchdogPinned}
		}
		if c.HoldUntil > 0 && s.Level() >= lock.UserLevel { // the master has checked it, but other logouts may have come first
			if why := s.RoomForHold(c.Session); why != reason.None {
				return Result{Reason: why}
			}
		}
		return s.logout(c, stamp)
	case EndSession:
		return s.endSession(c, stamp)
	case ReportKill:
		return s.reportKill(c)
	case Expire:
		return s.expire(c, index, stamp)
	case NodeReturn:
		return s.nodeReturn(c, index, stamp)
	case LeaseEnded:
		return s.endLeases(c, stamp)
	case LoginBlocked:
		return s.blockLogin(c)
	case RefuteBoot:
		return s.refuteBoot(c)
	case ForgetVanished:
		return s.forgetVanished(c)
	case ForgetHosts:
		return s.forgetHosts(c)
	case MarkPins:
		return s.markPins(c, index)
	case SettlePins:
		return s.settlePins(c)

	// Fencing.
	case RequireFence:
		return s.requireFence(c)
	case FenceBegin:
		return s.beginFence(c)
	case FenceStarted:
		return s.startAttempt(c)
	case FenceAttempted:
		return s.ledger(c.Term, c.Node, func() reason.Reason { return s.endAttempt(c) })
	case FenceReported:
		return s.ledger(c.Term, c.Node, func() reason.Reason { return s.members.CorrectAttempt(c.NodeID, c.Attempt) })
	case FenceSeen:
		return s.ledger(c.Term, c.Node, func() reason.Reason { return s.members.SeeOutlets(c.Node, c.Alive, c.Outlets) })
	case FenceReleased:
		return s.ledger(c.Term, c.Node, func() reason.Reason { return s.members.Release(c.NodeID) })
	case FenceManual:
		return s.noteManualFence(c)
	case FenceSucceeded:
		return s.proveFence(c, stamp)
	case FenceAcknowledged:
		return s.acknowledge(c, stamp)
	case PauseFencing:
		return s.pauseFencing(c, stamp)
	case ResumeFencing:
		return s.resumeFencing(c, stamp)
	case PowerOnStarted:
		return s.startPowerOn(c)
	case PowerOnEnded:
		return s.endPowerOn(c)
	case PowerOnSettled:
		return s.settlePowerOn(c)

	// Possible log loss.
	case OpenDoubt:
		return s.openDoubt(c, index, stamp)
	case CloseDoubt:
		return s.closeDoubt(c)
	case FoundAhead:
		return s.foundAhead(c, stamp)
	case AheadRebooted:
		return s.aheadRebooted(c, stamp)

	// Lock servers and their disks.
	case BeginTerm:
		return s.beginTerm(c)
	case ServerEntered:
		return s.serverEntered(c, index, stamp)
	case ServerLeft:
		s.leave(c.Server)
		return s.dropServer(c.Server, stamp)
	case FoundCluster:
		return s.foundCluster(c)
	case ReplaceDisk:
		return s.replaceDisk(c)
	case AdmitDisk:
		return s.admitDisk(c)
	case RemoveDisk:
		return s.removeDisk(c)

	// The cluster.
	case Configure:
		return s.configure(c, stamp)
	case ClockAdvanced:
		return s.noteClock(c)
	case RaiseLevel:
		return s.raiseLevel(c)
	case HoldLevel:
		return s.holdLevel(c)
	case Check:
		return Result{}
	case nextCommand:
		return c.applyTo(s)
	default:
		return Result{Reason: reason.Invalid}
	}
}

// nextCommand is a command of the build tag nextlevel, whose type no other build can name.
type nextCommand interface {
	Command
	applyTo(*State) Result
}

func (s *State) beginTerm(c BeginTerm) Result {
	// A master that cannot tell whether its term has begun begins it again.
	if c.Term < s.term || c.Term == s.term && c.Server != s.master {
		return Result{Reason: reason.StaleTerm}
	}
	if c.Term > s.term {
		s.note(Event{Kind: MasterElected, NodeID: member.NodeID{Node: c.Server}, Text: fmt.Sprintf("term %d", c.Term)})
	}
	if c.Booted {
		s.booted = s.BootNow()
	}
	s.term, s.master = c.Term, c.Server
	s.setLimits(c.Limits)
	s.raiseExpiry(c.Expiry)
	s.enter(c.Server)
	if c.Await > 0 {
		s.awaitReturn(c.Await)
	}
	return Result{}
}

func (s *State) setLimits(l Limits) {
	s.limits = l
	s.locks.SetLimits(lock.Limits{Locks: l.Locks, Resources: l.Resources, Lockspaces: l.Lockspaces})
}

// leave notes that a server logged out.
func (s *State) leave(server string) {
	if i, ok := slices.BinarySearch(s.left, server); !ok {
		s.left = slices.Insert(s.left, i, server)
	}
}

// enter forgets that a server logged out.
func (s *State) enter(server string) {
	if i, ok := slices.BinarySearch(s.left, server); ok {
		s.left = slices.Delete(s.left, i, i+1)
	}
}

func (s *State) login(c Login, index uint64, stamp int64) Result {
	if s.isRemoved(c.Node, c.Configuration) {
		return Result{Reason: reason.UnknownNode}
	}
	if why := s.checkWithdrawal(c.WatchdogUse); why != reason.None {
		return Result{Reason: why}
	}
	if s.pinForbidsLogin(&c.LoginRequest) {
		return Result{Reason: reason.WatchdogPinned}
	}
	before, _ := s.members.Node(c.Node)
	result := s.reboot(c.LoginRequest, index, stamp)
	if returned := s.returnByLogin(&c.LoginRequest, index, stamp); returned.Node != "" {
		result = returned
	}
	if s.Level() >= liveExpiryLevel {
		c.Expiry = s.ExpiryOfLogin(&c.LoginRequest)
	}
	session, why := s.members.LoginIfRoom(c.LoginRequest, index, stamp, s.roomForLogin(&c.LoginRequest))
	if c.BarsLogin && (why == reason.MaxSessions || why == reason.NodeShare) {
		s.members.BarLogin(&member.Session{LoginID: c.LoginID, Program: c.Program})
	}
	if why == reason.FenceLied && !c.MayPredateFence && s.members.NoteLie(c.Node) {
		s.note(Event{Kind: FenceLied, NodeID: member.NodeID{Node: c.Node, Incarnation: before.Incarnation}, By: before.Fence.By})
	}
	if why != reason.None {
		result.Reason = why
		return result
	}
	if session.Incarnation != before.Incarnation && !c.Flags.Has(member.Server) {
		s.note(Event{Kind: NodeLoggedIn, NodeID: member.NodeID{Node: c.Node, Incarnation: session.Incarnation}})
	}
	isNew := s.findNumbers(session.Number) == nil
	s.openSession(&session, index)
	if c.TakesOver {
		s.findNumbers(session.Number).skip()
		s.locks.TakeOver(lock.Session(session.Number))
	}
	s.updateOrphans(&before, &c.LoginRequest, &session)
	s.noteBoot(&before, &c.LoginRequest)
	if isNew && !c.TakesOver {
		s.applyFirst(session.Number, c.First, &result)
	}
	result.Login, result.Node = session, session.Node
	return result
}

func (s *State) logout(c Logout, stamp int64) Result {
	session, known := s.members.Session(c.Session)
	if c.Shutdown && known && !session.Expired {
		if why := s.endPrograms(c.Session, true, stamp); why != reason.None {
			return Result{Reason: why}
		}
	}
	if !c.Ended && s.views.IsMember(c.Session) {
		return Result{Reason: reason.InUse}
	}
	if why := s.members.Logout(c.Session, stamp); why != reason.None {
		return Result{Reason: why}
	}
	if c.BarsLogin {
		s.members.BarLogin(&session)
	}
	if n, _ := s.members.Node(session.Node); n.State == member.LoggedOut && !session.Flags.Has(member.Server) {
		s.note(Event{Kind: NodeLoggedOut, NodeID: member.NodeID{Node: n.Name, Incarnation: n.Incarnation}})
	}
	if !c.Ended {
		s.locks.SetSuccessor(lock.Session(c.Session), "")
	}
	s.views.End(c.Session)
	s.noteRun(&session, c.Run)
	s.beginHold(c)
	entriesBefore := s.locks.EntriesBefore(lock.Session(c.Session))
	s.endSessionLocks(lock.Session(c.Session))
	s.markUnseen(&session, entriesBefore)
	s.noteDeparture(&session, member.CleanDeparture)
	s.closeNumbers(c.Session)
	if c.Shutdown {
		s.retained.ShutDown(session.Node)
	}
	return Result{Node: session.Node, Ended: []uint64{c.Session}}
}

func (s *State) expire(c Expire, index uint64, stamp int64) Result {
	if c.Term != s.term {
		return Result{Reason: reason.StaleTerm}
	}
	if c.Revocable && !s.hasOnlyLeases(c.Node) {
		return Result{Reason: reason.InUse}
	}
	if s.breaker.Paused && c.Operator == "" && !c.Revocable && !s.Unfenced(c.Node) {
		return Result{Reason: reason.Paused}
	}
	if n, _ := s.members.Node(c.Node); n.Fence.Revocable && n.Incarnation == c.Incarnation && c.Operator != "" {
		return s.forbidReturn(&c)
	}

	seen := c.Seen
	if c.Incarnation == 0 {
		id, why := s.enterForgotten(c.Node, c.Number, index, stamp)
		if why == reason.NodeNumber { // that must not prevent the fence; its own login will report the conflict
			id, why = s.enterForgotten(c.Node, member.Numbering{Greatest: c.Number.Greatest}, index, stamp)
		}
		if why != reason.None {
			return Result{Reason: why}
		}
		c.NodeID = id
		seen = index
	}
	if c.Session != 0 {
		// Other sessions of the node may be as busy as they like.
		if n := s.findNumbers(c.Session); n == nil || n.seen > seen {
			return Result{Reason: reason.Alive}
		}
		seen = index
	}

	sessions, why := s.members.Expire(c.NodeID, seen, c.Reason, stamp)
	if why != reason.None {
		return Result{Reason: why}
	}
	s.advanceClock(c.Heard)
	s.members.NoteSilence(c.NodeID, c.Heard)
	s.members.NoteOperator(c.NodeID, c.Operator)
	s.members.NoteAlive(c.NodeID, c.Alive)
	for _, number := range sessions {
		x, _ := s.members.Session(number)
		s.noteDeparture(&x, member.FailedDeparture)
	}
	if c.Unknown {
		s.members.VoidIdleWatchdog(c.Node)
	}
	s.note(Event{Kind: NodeExpired, NodeID: c.NodeID, By: c.Operator, Text: c.Reason})
	if c.Revocable {
		s.awaitLeases(c.NodeID, stamp)
		return Result{Node: c.Node, Ended: sessions}
	}
	if c.Operator == "" {
		s.vanish(c.NodeID)
	}
	s.retainFailed(c.NodeID)
	return Result{Node: c.Node, Ended: sessions}
}

// ledger runs a change of the fence ledger that is valid in its own term only.
func (s *State) ledger(term uint64, node string, change func() reason.Reason) Result {
	if term != s.term {
		return Result{Reason: reason.StaleTerm}
	}
	if why := change(); why != reason.None {
		return Result{Reason: why}
	}
	return Result{Node: node}
}

// sum condenses what a command brought about, for the running digest.
func (r *Result) sum(index uint64) uint64 {
	h := index*0x9e3779b97f4a7c15 ^ uint64(r.Reason)<<56 ^ r.Login.Number<<24 ^ uint64(len(r.Ended))<<48
	step := func(n uint64) { h = (h ^ n) * 0xff51afd7ed558ccd; h ^= h >> 33 }
	stepBytes := func(b []byte) {
		for _, c := range b {
			step(uint64(c))
		}
	}

	for i := range r.Node {
		step(uint64(r.Node[i]))
	}
	for i := range r.Replies {
		p := &r.Replies[i]
		step(p.Session<<32 ^ p.Seq)
		step(p.Token<<24 ^ uint64(p.Number)<<20 ^ uint64(p.Outcome)<<16 ^ uint64(p.Reason)<<8 ^ uint64(p.Mode) ^ uint64(p.Status)<<56)
		stepBytes(p.Value)
		for _, c := range p.Conflicts {
			step(c.Owner.Session ^ c.Owner.Number<<20 ^ uint64(c.Kind)<<63)
			step(c.Start)
			step(c.End)
		}
		for _, h := range p.Holders {
			step(uint64(h.Session)<<32 ^ uint64(h.ID)<<8 ^ uint64(h.Mode))
			step(h.Owner)
		}
	}

	for i := range r.Events {
		e := &r.Events[i]
		step(uint64(e.Session)<<32 ^ uint64(e.Lock))
		step(e.Token<<16 ^ uint64(e.Kind)<<8 ^ uint64(e.Mode) ^ uint64(e.Status)<<56 ^ uint64(e.Reason)<<48)
		stepBytes(e.Value)
		for at := range e.Detail {
			step(uint64(e.Detail[at]))
		}
	}

	for i := range r.Journals {
		e := &r.Journals[i]
		step(e.Session<<32 ^ uint64(e.Kind)<<24 ^ uint64(e.JID))
		step(uint64(e.Lockspace)<<32 ^ e.Left.Incarnation)
	}

	for i := range r.Views {
		e := &r.Views[i]
		step(e.Session<<32 ^ uint64(e.Lockspace)<<8 ^ uint64(e.Phase))
		step(e.Number<<32 ^ uint64(len(e.Members))<<16 ^ uint64(len(e.Gone)))
	}
	return h
}

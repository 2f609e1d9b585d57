package state

import (
	"fmt"

	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/record"
	"lock_gulmd/server/internal/state/retained"
)

// EndSession ends a silent session on a machine that is otherwise heard: it is not
// important, and has nothing that would need a fence. Below level 4 it also ends the last session of a node.
type EndSession struct {
	Term    uint64
	Session uint64
	// Seen is the log index of its newest sign of life that the master knew of.
	Seen uint64
	// Silent is for how long it was silent, milliseconds, for display.
	Silent int64
}

// Fields lists the command.
func (e *EndSession) Fields(c *record.Coder) {
	record.Uint(c, 1, &e.Term)
	record.Uint(c, 2, &e.Session)
	record.Uint(c, 3, &e.Seen)
	record.Int(c, 4, &e.Silent)
}

// PauseFencing stops automatic expiry and fencing: because too many nodes vanished at once,
// or because an Operator asked for it.
type PauseFencing struct {
	Term             uint64
	Reason, Operator string
}

// Fields lists the command.
func (p *PauseFencing) Fields(c *record.Coder) {
	record.Uint(c, 1, &p.Term)
	record.String(c, 2, &p.Reason)
	record.String(c, 3, &p.Operator)
}

// ResumeFencing ends a pause. Without an Operator the nodes are back, and the
// breaker is ready again; with one it stays out of the way until they are.
type ResumeFencing struct {
	Term             uint64
	Operator, Reason string
}

// Fields lists the command.
func (r *ResumeFencing) Fields(c *record.Coder) {
	record.Uint(c, 1, &r.Term)
	record.String(c, 2, &r.Operator)
	record.String(c, 3, &r.Reason)
}

func (EndSession) command()    {}
func (PauseFencing) command()  {}
func (ResumeFencing) command() {}

// Breaker is whether automatic expiry and fencing are paused.
type Breaker struct {
	Paused bool
	// Overridden: an operator has ended a pause, and the nodes are not back yet.
	Overridden bool
	// Reason and Operator are those of the last pause or resumption.
	Reason, Operator string
	// Since is when that was.
	Since int64
	// Trips and Resumes count since the cluster began.
	Trips, Resumes uint64
}

// Fields lists the breaker's state.
func (b *Breaker) Fields(c *record.Coder) {
	record.Bool(c, 1, &b.Paused)
	record.Bool(c, 2, &b.Overridden)
	record.String(c, 3, &b.Reason)
	record.String(c, 4, &b.Operator)
	record.Int(c, 5, &b.Since)
	record.Uint(c, 6, &b.Trips)
	record.Uint(c, 7, &b.Resumes)
}

// Breaker returns whether fencing is paused.
func (s *State) Breaker() Breaker { return s.breaker }

// Alone returns the sessions whose silence would end only themselves, with their programs: they are in
// no lockspace, or are not important and in none that needs a fence. For each it has the longest time-to-live,
// milliseconds, of the lockspaces that it or a program of it has joined. It looks at each membership once: the
// master asks often.
func (s *State) Alone() map[uint64]int64 {
	return s.aloneAmong(s.members.Sessions(), func(sp *lock.SpaceState) []lock.Session { return sp.Members })
}

// aloneAmong is Alone for some sessions. membersOf returns at least those of them and their programs that have joined a lockspace.
func (s *State) aloneAmong(sessions []member.Session, membersOf func(*lock.SpaceState) []lock.Session) map[uint64]int64 {
	type membership struct {
		needsFence bool
		lease      uint32
	}
	memberships := map[uint64]membership{}
	for sp := range s.locks.Spaces(0) {
		for _, number := range membersOf(sp) {
			x, _ := s.members.Session(uint64(number))
			for _, of := range [...]uint64{x.Number, x.Program.Daemon} {
				m := memberships[of]
				memberships[of] = membership{m.needsFence || sp.Policy != retained.PolicyLease, max(m.lease, sp.Lease)}
			}
		}
	}

	alone := map[uint64]int64{}
	for i := range sessions {
		x := &sessions[i]
		m, joined := memberships[x.Number]
		if !x.Flags.Has(member.Server) && (!joined || x.Flags.Has(member.Unimportant) && !m.needsFence) {
			alone[x.Number] = int64(m.lease)
		}
	}
	return alone
}

// EndsAlone reports whether a session is among those of Alone.
func (s *State) EndsAlone(session member.Session) bool {
	x, known := s.members.Session(session.Number)
	own := append(s.members.Programs(x.Number), x.Number)
	return known && len(s.aloneAmong([]member.Session{x}, func(sp *lock.SpaceState) (joined []lock.Session) {
		for _, number := range own {
			if sp.Joined(lock.Session(number)) {
				joined = append(joined, lock.Session(number))
			}
		}
		return joined
	})) > 0
}

func (s *State) endSession(c EndSession, stamp int64) Result {
	session, known := s.members.Session(c.Session)
	switch {
	case c.Term != s.term:
		return Result{Reason: reason.StaleTerm}
	case !known:
		return Result{Reason: reason.NoSession}
	case session.Expired:
		return Result{Reason: reason.NodeExpired}
	case s.Seen(c.Session) > c.Seen:
		return Result{Reason: reason.Alive}
	case !s.EndsAlone(session):
		return Result{Reason: reason.InUse}
	}
	s.noteJobsOfSilent(c.Session)
	if why := s.endPrograms(c.Session, false, stamp); why != reason.None {
		return Result{Reason: why}
	}
	return s.logoutSilent(c.Session, stamp)
}

// reboot settles the incarnation before a login that shows that the machine has booted since:
// that one is expired, if it was not, and its fence has succeeded. It returns the node and the
// sessions that ended, for the login's result.
func (s *State) reboot(req member.LoginRequest, index uint64, stamp int64) Result {
	l, gone := s.members.Rebooted(req)
	if !gone {
		return Result{}
	}
	old, _ := s.members.Node(l.Node)
	by := rebootReason(old.BootID, req.BootID)
	if old.State == member.LoggedIn {
		// Not held up by a pause: the machine itself says so.
		s.expire(Expire{Term: s.term, NodeID: l, Seen: index, Reason: by, Operator: RebootOperator}, index, stamp)
	}
	return s.settleReboot(l, by, stamp)
}

func rebootReason(from, to string) string { return fmt.Sprintf("reboot (boot id %s -> %s)", from, to) }

// RebootOperator stands in the records as the operator of an expiry that follows from a reboot.
const RebootOperator = "the node itself"

// ReturnEndsFence reports whether an expired node needs no fence once it is back: it was a lock
// server and nothing else, was expired for its silence, and left nothing that waits for the fence.
// The only harm that its earlier incarnation could do is in the log, which refuses old terms. While a
// doubt is open, the login of a node daemon on the same machine may be among what is lost.
func (s *State) ReturnEndsFence(node string) bool {
	n, _ := s.members.Node(node)
	return n.State == member.Expired && n.Fence.Operator == "" && s.isOnlyServer(node) && !s.doubt.Open()
}

// entryLevel is that from which ServerEntered always ends a logout, ends a fence even without a boot ID, and releases no orphans.
const entryLevel = 5

// EntryEndsFence is ReturnEndsFence for a server that no longer logs in like a node, since it is to be removed or servers are not fenced any more.
func (s *State) EntryEndsFence(server string) bool {
	return s.Level() >= entryLevel && s.ReturnEndsFence(server)
}

// ReturnEndsLogin reports whether all that is left of a lock server's earlier boot is its own login, which ServerEntered ends.
func (s *State) ReturnEndsLogin(server, bootID string) bool {
	n, _ := s.members.Node(server)
	return n.State == member.LoggedIn && n.BootID != bootID && s.isOnlyServer(server)
}

// isOnlyServer reports whether a node is a lock server and nothing else, and has left nothing that
// waits for a fence. From entryLevel on it must have no orphans either.
func (s *State) isOnlyServer(node string) bool {
	if _, server := s.members.ServerSession(node); !server {
		return false
	}
	for x := range s.members.SessionsOf(node) {
		if !x.Flags.Has(member.Server) {
			return false
		}
	}
	hasOrphans := s.Level() >= entryLevel && s.retained.Awaits(node, retained.Adoption)
	return !hasOrphans && !s.retained.Awaits(node, retained.Blocked)
}

// serverEntered logs a server in like a node, or, without a boot id, out again.
func (s *State) serverEntered(c ServerEntered, index uint64, stamp int64) Result {
	if c.BootID == "" {
		s.enter(c.Server)
		if c.Follows && s.EntryEndsFence(c.Server) {
			s.serverReturned(c, index, stamp)
		}
		return s.dropServer(c.Server, stamp)
	}
	if !s.IsServer(c.Server) {
		return Result{Reason: reason.UnknownNode} // it is about to be removed, and its end is no failure
	}
	if c.Follows {
		s.serverReturned(c, index, stamp)
	}
	result := s.login(Login{LoginRequest: c.Login(), Configuration: s.Configuration().Version, MayPredateFence: c.MayPredateFence}, index, stamp)
	if result.Reason == reason.None || s.Level() >= entryLevel { // it votes even if its machine may not log in
		s.enter(c.Server)
	}
	return result
}

// entering returns the lock server that a command logs in, as it is now; the zero value for other commands.
func (s *State) entering(c Command) (n member.Node) {
	if entered, ok := c.(ServerEntered); ok {
		n, _ = s.members.Node(entered.Server)
	}
	return n
}

// serverReturned ends the earlier incarnation of a lock server that answers again, if it needs no
// fence. It may not be expired yet if the machine has booted fast.
func (s *State) serverReturned(c ServerEntered, index uint64, stamp int64) {
	n, _ := s.members.Node(c.Server)
	id := member.NodeID{Node: n.Name, Incarnation: n.Incarnation}
	by := returnReason(s.term)
	if s.ReturnEndsLogin(c.Server, c.BootID) {
		s.expire(Expire{Term: s.term, NodeID: id, Seen: index, Reason: by, Operator: RebootOperator}, index, stamp)
		s.settleReboot(id, by, stamp)
		s.retained.Acknowledged(c.Server) // only this expiry made anything wait for the node
		s.releaseRetained()
	} else if s.ReturnEndsFence(c.Server) {
		s.settleReboot(id, by, stamp)
	}
}

// dropServer logs the server's session out, if it is logged in.
func (s *State) dropServer(server string, stamp int64) Result {
	session, ok := s.members.ServerSession(server)
	if !ok || session.Expired {
		return Result{}
	}
	return s.logout(Logout{Session: session.Number}, stamp)
}

func (s *State) pauseFencing(c PauseFencing, stamp int64) Result {
	switch {
	case c.Term != s.term:
		return Result{Reason: reason.StaleTerm}
	case s.breaker.Paused && c.Operator == "":
		return Result{Reason: reason.Paused}
	case s.breaker.Overridden && c.Operator == "":
		return Result{Reason: reason.WrongState}
	}
	b := &s.breaker
	b.Paused, b.Overridden, b.Reason, b.Operator, b.Since = true, false, member.Clip(c.Reason), member.Clip(c.Operator), stamp
	b.Trips++
	return Result{}
}

func (s *State) resumeFencing(c ResumeFencing, stamp int64) Result {
	b := &s.breaker
	switch {
	case c.Term != s.term:
		return Result{Reason: reason.StaleTerm}
	case !b.Paused && (c.Operator != "" || !b.Overridden):
		return Result{Reason: reason.NotPending}
	case c.Operator == "" && b.Operator != "" && b.Paused:
		return Result{Reason: reason.WrongState} // who paused it by hand resumes it by hand
	}
	if b.Paused {
		b.Resumes++
		s.members.ForgetFeeding()
	}
	// Who paused by hand wants no exception afterwards, who overrules the breaker does.
	b.Overridden = c.Operator != "" && b.Operator == ""
	b.Paused, b.Reason, b.Operator, b.Since = false, member.Clip(c.Reason), member.Clip(c.Operator), stamp
	return Result{}
}

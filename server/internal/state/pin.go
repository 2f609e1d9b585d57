package state

import (
	"slices"

	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/record"
	"lock_gulmd/server/internal/state/retained"
)

// Lost entries may have ended a node's promise to reset, so in a doubt only a member.Pin makes its watchdog a proof. Apply rejects
// whatever would let a pinned node use locks without a watchdog that fits. A pin begins to count, and is dropped, in two steps:
// MarkPins, and SettlePins once every lock server has stored that. One bad disk then cannot bring back a log from before the first step.

// MarkPins makes the pins of some nodes stop counting.
type MarkPins struct {
	Term  uint64
	Nodes []string
	// Expiry, unless 0, gives those of them that have no pin their PinFor this expiry time.
	Expiry int64
}

// Fields lists the command.
func (m *MarkPins) Fields(c *record.Coder) {
	record.Uint(c, 1, &m.Term)
	record.Strings(c, 2, &m.Nodes)
	record.Int(c, 3, &m.Expiry)
}

// SettlePins says that every lock server has stored a MarkPins of this term. It drops the pins that have not been marked again since,
// or makes them count. The latter is refused with NotPending while a doubt is open.
type SettlePins struct {
	Term uint64
	// Marked is the log index of that MarkPins.
	Marked uint64
	Count  bool
}

// Fields lists the command.
func (p *SettlePins) Fields(c *record.Coder) {
	record.Uint(c, 1, &p.Term)
	record.Uint(c, 2, &p.Marked)
	record.Bool(c, 3, &p.Count)
}

func (MarkPins) command()   {}
func (SettlePins) command() {}

func (s *State) markPins(c MarkPins, index uint64) Result {
	if c.Term != s.term {
		return Result{Reason: reason.StaleTerm}
	}
	for _, node := range c.Nodes {
		p := s.members.Pin(node)
		if !p.IsSet() && c.Expiry > 0 {
			p = s.PinFor(node, c.Expiry)
		}
		if p.IsSet() {
			p.Counts, p.Marked = false, index
			s.members.SetPin(node, p)
		}
	}
	return Result{}
}

func (s *State) settlePins(c SettlePins) Result {
	switch {
	case c.Term != s.term:
		return Result{Reason: reason.StaleTerm}
	case c.Marked == 0, c.Count && s.doubt.Open():
		return Result{Reason: reason.NotPending}
	}
	s.changePins(func(p *member.Pin) {
		switch {
		case p.Marked != c.Marked:
		case c.Count:
			p.Counts, p.Marked = true, 0
		default:
			*p = member.Pin{}
		}
	})
	return Result{}
}

// distrustPins is for a loss that may reach back beyond an entry that every lock server had stored.
func (s *State) distrustPins() {
	s.changePins(func(p *member.Pin) { p.Counts, p.Marked = false, 0 })
}

// dropPins is for a new cluster, in which no log of the old one can come back.
func (s *State) dropPins() {
	s.changePins(func(p *member.Pin) { *p = member.Pin{} })
}

func (s *State) changePins(change func(*member.Pin)) {
	nodes := s.members.Nodes()
	for i := range nodes {
		p := nodes[i].Pin
		change(&p)
		s.members.SetPin(nodes[i].Name, p)
	}
}

// PinFor returns the pin for the present watchdog of a logged-in node and at least this expiry time. It returns none if the node may
// use locks after that watchdog's logout: a pin would make an ordinary logout depend on every lock server.
func (s *State) PinFor(node string, expiry int64) member.Pin {
	n, _ := s.members.Node(node)
	sessions := slices.Collect(s.members.SessionsOf(node))
	g := member.GuardOf(sessions)
	p := member.Pin{Timeout: g.Timeout, Expiry: max(g.Expiry, expiry), Physical: n.IsPhysical()}
	mayOutlast := func(x *member.Session) bool {
		if x.Program.Daemon != 0 {
			return x.Program.OnEnd != member.ReleaseLocks
		}
		return !x.Watchdog.IsSet() && !x.Flags.Has(member.Server)
	}
	if n.State != member.LoggedIn || !p.Covers(&n, sessions) || slices.ContainsFunc(sessions, mayOutlast) || s.hasOrphans(node) {
		return member.Pin{}
	}
	return p
}

// IsUncovered reports whether a node has a pin, and no watchdog that fits it. It can join no lockspace then.
func (s *State) IsUncovered(node string) bool {
	if !s.members.Pin(node).IsSet() {
		return false
	}
	n, _ := s.members.Node(node)
	return !n.Pin.Covers(&n, slices.Collect(s.members.SessionsOf(node)))
}

// pinForbidsJoin is IsUncovered for the node of a session. The watchdog of its node daemon is enough for a program, so that the join
// of one need not look at all others.
func (s *State) pinForbidsJoin(x *member.Session) bool {
	if !s.members.Pin(x.Node).IsSet() {
		return false
	}
	n, _ := s.members.Node(x.Node)
	if daemon, isProgram := s.members.Session(x.Program.Daemon); isProgram && n.Pin.Covers(&n, []*member.Session{&daemon}) {
		return false
	}
	return s.IsUncovered(x.Node)
}

func (s *State) hasOrphans(node string) bool {
	return s.retained.Awaits(node, retained.Adoption|retained.Boot)
}

func (s *State) hasJoined(x *member.Session) bool {
	for range s.locks.Spaces(lock.Session(x.Number)) {
		return true
	}
	return false
}

// pinForbidsLogin reports whether a login would leave locks without a watchdog that fits. A node that has none may report any watchdog,
// since it cannot join afterwards. For the same reason it must not withdraw it for a pause.
func (s *State) pinForbidsLogin(req *member.LoginRequest) bool {
	if !s.members.Pin(req.Node).Forbids(req) {
		return false
	}
	return req.WatchdogUse.IsForPause() || s.hasOrphans(req.Node) || s.members.FirstSession(req.Node, s.hasJoined) != nil
}

// pinForbidsLogout reports whether a logout would leave locks without a watchdog that fits, since its process disarms its own.
func (s *State) pinForbidsLogout(c *Logout) bool {
	x, _ := s.members.Session(c.Session)
	if !s.members.Pin(x.Node).IsSet() || x.Expired || x.Program.Daemon != 0 || x.Flags.Has(member.Server) {
		return false
	}
	if c.StaysArmed && x.Watchdog.IsSet() && !s.IsUncovered(x.Node) {
		return false
	}
	var stay []*member.Session
	inUse, isArmed := false, false
	for other := range s.members.SessionsOf(x.Node) {
		isArmed = isArmed || other.Watchdog.IsSet()
		switch {
		case other.Number == x.Number:
		case other.Program.Daemon != x.Number:
			stay, inUse = append(stay, other), inUse || s.hasJoined(other)
		case !c.Shutdown || other.Program.OnEnd == member.ReleaseLocks:
			return false // it is refused with InUse
		default:
			inUse = inUse || s.hasJoined(other)
		}
	}
	if !isArmed { // only a process that has come since a logout with StaysArmed can have opened that device
		return inUse && !s.hasJoined(&x)
	}
	n, _ := s.members.Node(x.Node)
	return !n.Pin.Covers(&n, stay) && (inUse || s.hasOrphans(x.Node) || s.locks.HasPersistent(lock.Session(x.Number)))
}

// withinPin limits the expiry time of a node's sessions, which bounds how long they feed their watchdog.
func (s *State) withinPin(node string, expiry int64) int64 {
	if p := s.members.Pin(node); p.IsSet() {
		return min(expiry, p.Expiry)
	}
	return expiry
}

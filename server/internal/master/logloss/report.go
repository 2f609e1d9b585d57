package logloss

import (
	"hash/fnv"
	"math"
	"slices"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// Position is a place in the log as a node has seen it.
type Position struct{ Term, Index uint64 }

// LogOf returns gulmv1.LogPosition.Log for the log of a state.
func LogOf(s *state.State) uint64 {
	h := fnv.New64a()
	_, _ = h.Write([]byte(s.Disks().Cluster)) // never fails
	return h.Sum64()
}

// report is what a process says about its machine with one call.
type report struct {
	// machine lacks what the process has not said of its boot.
	machine state.Machine
	seen    []*gulmv1.LogPosition
	// unknown: the machine may have seen more.
	unknown bool
	// own is what the calling session has seen. It is zero unless the state has that session.
	own Position
	// expiry is for how long the process trusts its locks without an acknowledgement, 0 if it has not said.
	expiry time.Duration
}

func reportOf(node string, m *gulmv1.MachineSeen) report {
	return report{machine: state.Machine{Node: node, BootID: m.GetBootId(), Hardware: m.GetHardware()}, seen: m.GetPositions(), unknown: m.GetUnknown()}
}

func loginReport(req *gulmv1.LoginRequest) report {
	r := reportOf(req.GetNode(), req.GetMachine())
	if req.GetMachine() != nil {
		return r
	}
	// An application that logs in without `machine` shows its position only when it attaches.
	r.machine.BootID, r.unknown = req.GetBootId(), req.GetTakesOver()
	if !req.GetContainer() {
		r.machine.Hardware = req.GetHardware()
	}
	return r
}

// streamReport returns the report in a message on the stream that a began. session is zero if the state lacks it.
func streamReport(s *state.State, session *member.Session, a *gulmv1.Attach, m *gulmv1.SessionRequest) report {
	r := reportOf(a.GetNode(), m.GetMachine())
	own := Position{a.GetSeenTerm(), a.GetSeenIndex()}
	if m.GetMachine() == nil {
		if own.Term == 0 && s.Doubt().Opened != 0 {
			own.Term = s.Doubt().BeforeTerm // a client that names no term is judged by its index
		}
		if mayLackMore(s, a) {
			own.Index = math.MaxUint64
		}
		r.addSession(s, session, own)
	}
	if session.Number != 0 {
		r.own = own
	}
	// With leases only, the job of an ended session was not fenced: it counts until its daemon has killed it.
	if s.ClusterLease() > 0 && slices.ContainsFunc(m.GetPrograms().GetSessions(), func(number uint64) bool {
		_, lives := s.Members().Session(number)
		return !lives
	}) {
		r.unknown = true
	}
	r.expiry = time.Duration(a.GetExpiryMs()) * time.Millisecond
	return r
}

// mayLackMore reports whether a session has got results without an index from a master whose last entries may be lost.
func mayLackMore(s *state.State, a *gulmv1.Attach) bool {
	return a.GetSeenMore() && s.Doubt().Opened != 0 && s.Lacks(a.GetSeenTerm(), math.MaxUint64)
}

// addSession completes a report without `machine` from the position of its session.
func (r *report) addSession(s *state.State, session *member.Session, own Position) {
	r.seen = []*gulmv1.LogPosition{{Term: own.Term, Index: own.Index}}
	if n, _ := s.Members().Node(session.Node); s.Members().RebootProves(session.Node) {
		r.machine.BootID, r.machine.Hardware = n.BootID, n.Hardware // the log has the session, and so its boot
	}
	// That position says nothing about the programs of a node daemon.
	r.unknown = s.Doubt().Opened != 0 && session.Number != 0 && len(s.Members().Programs(session.Number)) > 0
}

// Contains reports whether this log has all that the master of a position's term had up to its index.
func (t *Doubt) Contains(s *state.State, p Position) bool {
	if s.Lacks(p.Term, p.Index) {
		return false
	}
	// No doubt is opened if several disks lose the same entries. Then the position is beyond the end of the log.
	switch {
	case p.Term == 0:
		return true // nothing was seen, or a client names no term
	case p.Term < s.Doubt().BeforeTerm:
		return true // an earlier doubt has judged it
	case p.Term < t.Number:
		return p.Index <= t.Before
	default:
		return p.Term == t.Number && p.Index <= s.Index()
	}
}

// showsLoss reports whether a report is that of a machine which has seen lost entries, and was not fenced since.
func (t *Doubt) showsLoss(s *state.State, r *report) bool {
	d, node := s.Doubt(), r.machine.Node
	inDoubt := d.Opened != 0
	_, configured := t.Cluster().Node(node)
	switch {
	case !t.Contains(s, r.own):
		return true
	case isSettled(s, node):
		return false
	case !inDoubt && !recordsAhead(s):
		return false // the state does not know any more who was fenced
	case inDoubt && r.unknown && !configured && !t.Cluster().IsUnfenced(node) && !s.UsesLocks(node):
		return true // nothing else would wait for it
	}
	return slices.ContainsFunc(r.seen, func(p *gulmv1.LogPosition) bool {
		// Another log is that of an earlier cluster, which matters only while this one is recovered from it.
		concerns := inDoubt || p.GetLog() == LogOf(s) || p.GetLog() == 0 && p.GetTerm() < d.Term
		return concerns && !t.Contains(s, Position{p.GetTerm(), p.GetIndex()})
	})
}

package logloss

import (
	"fmt"
	"log/slog"
	"math"
	"slices"

	"lock_gulmd/ccs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/lock"
	"lock_gulmd/server/state"
)

// Judge decides whether the locks of a session that attaches are lost. Unlike a Doubt it outlives a term, since the
// term may end while a session attaches.
type Judge struct {
	seenUpTo SeenUpTo
	log      *slog.Logger
}

// SeenUpTo is Doubt.SeenUpTo of the present term, or what the state alone says if there is none.
type SeenUpTo func(s *state.State, term, index uint64) (seen uint64, known bool)

// NewJudge returns the Judge of a server.
func NewJudge(seenUpTo SeenUpTo, log *slog.Logger) Judge { return Judge{seenUpTo: seenUpTo, log: log} }

// MustReport reports whether a session has seen entries that are lost, so that it has to say what it holds.
func (j Judge) MustReport(s *state.State, a *gulmv1.Attach) bool {
	_, known := j.seenUpTo(s, a.GetSeenTerm(), a.GetSeenIndex())
	if known && a.GetSeenMore() && s.Doubt().Open() { // without a doubt this is an ordinary failover
		_, known = s.Doubt().SeenUpTo(a.GetSeenTerm(), math.MaxUint64)
	}
	return !known
}

// Compare compares what a session holds with the state. It returns the locks that the state
// has otherwise, or, in lost, what the session holds and the state does not know.
func (j Judge) Compare(s *state.State, number uint64, h *gulmv1.Holdings) (differing []*gulmv1.HeldLock, lost string) {
	for _, d := range h.GetDoubts() {
		if !s.Doubt().Follows(d.GetTerm(), d.GetIndex()) {
			return nil, fmt.Sprintf("what came after log index %d", d.GetIndex())
		}
	}
	if _, known := j.seenUpTo(s, h.GetOthersTerm(), h.GetOthersIndex()); !known {
		return nil, "a lockspace, a mount or a byte range"
	}

	locks := make([]lock.Known, 0, len(h.GetLocks()))
	unnamed := false
	for _, l := range h.GetLocks() {
		known := lock.Known{ID: lock.ID(l.GetLock()), Mode: modeOf(l), Waits: l.GetWaits()}
		unnamed = unnamed || l.GetLockspace() == 0
		if l.GetLockspace() == 0 || !s.Locks().IsElsewhere(lock.Session(number), known.ID, l.GetLockspace(), l.GetName()) {
			locks = append(locks, known)
		} else if !known.Waits || known.Mode != lock.NL {
			return nil, fmt.Sprintf("lock %d of session %d", known.ID, number)
		}
	}
	if unnamed {
		j.log.Warn("client of an older version: its locks are compared by number only, upgrade it", "session", number)
	}
	differ, unknown := s.Locks().Compare(lock.Session(number), locks)
	if unknown != 0 {
		return nil, fmt.Sprintf("lock %d of session %d", unknown, number)
	}
	for _, l := range differ {
		differing = append(differing, &gulmv1.HeldLock{
			Lock: uint64(l.ID), Mode: gulmv1.Mode(l.Mode), Waits: l.Waits, Lockspace: s.Locks().SpaceOf(lock.Session(number), l.ID),
		})
	}
	return differing, ""
}

// modeOf returns the mode of a reported lock. A number that does not fit must not wrap around to a valid mode.
func modeOf(l *gulmv1.HeldLock) lock.Mode { return lock.Mode(min(uint32(l.GetMode()), math.MaxUint8)) }

// LostHolder returns the node of a session that holds something which the servers have lost, and whether that node is
// to be refused and expired. If not, no fence follows, so the node may as well stop its jobs now.
func LostHolder(c *ccs.Config, s *state.State, a *gulmv1.Attach) (node string, refuse bool) {
	node = a.GetNode()
	x, known := s.Members().Session(a.GetSession())
	if known {
		node = x.Node
	}
	_, settled := slices.BinarySearch(s.Doubt().Settled, node)
	over := !known && (settled || !s.Doubt().Open() || s.ClusterLease() > 0)
	if _, configured := c.Node(node); !configured || over {
		return node, false
	}
	return node, true
}

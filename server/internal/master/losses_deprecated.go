package master

import (
	"context"
	"slices"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/master/logloss"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// Callers of these names compared and corrected locks after a loss. They now get the answers of the rule in package logloss.

// Position is a place in the log as a node has seen it.
//
// Deprecated: see gulmv1.LogPosition.
type Position struct{ Term, Index uint64 }

// ProgramSeen is what a node daemon has passed on to one of its programs.
//
// Deprecated: a machine has one position.
type ProgramSeen struct {
	Session uint64
	Name    string
	Seen    *Position
}

// SeenUpTo returns up to which log index a session has seen this log, if the master of a term told it of
// everything up to index. known is false if it has seen entries that are lost.
//
// Deprecated: use CheckStream.
func (m *Master) SeenUpTo(s *state.State, term, index uint64) (seen uint64, known bool) {
	seen, known = s.Doubt().SeenUpTo(term, index)
	t := m.serving.Load()
	if t == nil {
		return seen, known
	}
	if t.doubt.Contains(s, logloss.Position{Term: term, Index: index}) {
		return index, true
	}
	return min(seen, t.Before), false
}

// MustReport reports whether a session that attaches has seen entries that are lost.
//
// Deprecated: use CheckStream.
func (m *Master) MustReport(s *state.State, a *gulmv1.Attach) bool {
	_, known := m.SeenUpTo(s, a.GetSeenTerm(), a.GetSeenIndex())
	return !known
}

// CompareHoldings is for a session that MustReport. Whatever it holds counts as lost.
//
// Deprecated: use CheckStream.
func (m *Master) CompareHoldings(*state.State, uint64, *gulmv1.Holdings) (differing []*gulmv1.HeldLock, lost string) {
	return nil, "what it has seen in the log"
}

// LostHolder returns the node of a session that has seen lost entries, and whether Refuse must be called for it.
//
// Deprecated: use CheckStream.
func (m *Master) LostHolder(s *state.State, a *gulmv1.Attach) (node string, refuse bool) {
	if x, known := s.Members().Session(a.GetSession()); known {
		return x.Node, true
	}
	return a.GetNode(), s.Doubt().Open() && !slices.Contains(s.Doubt().Settled, a.GetNode())
}

// Refuse is for a node that has seen lost entries, and returns the error for it. expiry is what it was told at its login.
//
// Deprecated: use CheckStream.
func (m *Master) Refuse(ctx context.Context, node, _ string, expiry time.Duration) error {
	t, err := m.master()
	if err != nil {
		return err
	}
	if err := t.doubt.MarkAhead(state.Machine{Node: node}, expiry); err != nil {
		return err
	}
	return t.doubt.Rejection(ctx, node, gulmerr.ErrNodeExpired)
}

// Judged records that the log contains all that a session and its programs have seen.
//
// Deprecated: use CheckStream.
func (m *Master) Judged(session uint64) {
	if t := m.serving.Load(); t != nil {
		t.doubt.Clear(session, false)
	}
}

// Logout is Do for a logout.
//
// Deprecated: use Do.
func (m *Master) Logout(ctx context.Context, logout state.Logout) (state.Result, error) {
	return m.Do(ctx, logout)
}

// ReleasedLost has no effect: a machine that has seen its lost login must be reset.
//
// Deprecated: use CheckStream.
func (m *Master) ReleasedLost(string, uint64) {}

// SetPrograms has no effect: the position of a machine covers its programs.
//
// Deprecated: use CheckStream.
func (m *Master) SetPrograms(uint64, []uint64) {}

// Vouch has no effect: CheckStream reads these positions from the message.
//
// Deprecated: use CheckStream.
func (m *Master) Vouch(*state.State, *member.Session, *Position, []ProgramSeen) {}

// AwaitInvalidation returns ErrNotMaster unless this server serves. A revealed loss stops all grants by itself.
//
// Deprecated: there is nothing to wait for.
func (m *Master) AwaitInvalidation(context.Context) error {
	_, err := m.master()
	return err
}

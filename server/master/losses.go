package master

import (
	"context"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/master/internal/logloss"
	"lock_gulmd/server/member"
	"lock_gulmd/server/state"
)

// Position is a place in the log as a node has seen it.
type Position = logloss.Position

// ProgramSeen is what a node daemon has passed on to one of its programs.
type ProgramSeen = logloss.ProgramSeen

// DoubtOver returns a channel that is closed when no doubt is open. It is nil if this server does not
// serve.
func (m *Master) DoubtOver() <-chan struct{} {
	if t := m.serving.Load(); t != nil {
		return t.doubt.Ended()
	}
	return nil
}

// SeenUpTo returns up to which log index a session has seen this log, if the master of a term told it of
// everything up to index. known is false if it has seen entries that are lost: those before a doubt, or,
// if the disks of all servers have forgotten them, so that no doubt was opened, those before this term.
func (m *Master) SeenUpTo(s *state.State, term, index uint64) (seen uint64, known bool) {
	if t := m.serving.Load(); t != nil {
		return t.doubt.SeenUpTo(s, term, index)
	}
	return s.Doubt().SeenUpTo(term, index)
}

// MustReport reports whether a session that attaches has seen entries that are lost, so that it has to say what it holds.
func (m *Master) MustReport(s *state.State, a *gulmv1.Attach) bool { return m.judge.MustReport(s, a) }

// CompareHoldings compares what a session holds with the state. It returns the locks that the state has otherwise, or,
// in lost, what the session holds and the state does not know.
func (m *Master) CompareHoldings(s *state.State, session uint64, h *gulmv1.Holdings) (differing []*gulmv1.HeldLock, lost string) {
	return m.judge.Compare(s, session, h)
}

// LostHolder returns the node of a session that holds something which the servers have lost, and whether Refuse must be
// called for it. If not, the session is only told that it has ended.
func (m *Master) LostHolder(s *state.State, a *gulmv1.Attach) (node string, refuse bool) {
	return logloss.LostHolder(m.cfg.Cluster(), s, a)
}

// Refuse is for a node that holds something that the servers have lost; why says what. Its heartbeats
// are not acknowledged any more. When it knows that its locks are lost, it is expired, and Refuse
// returns ErrNodeExpired; until then ErrUnavailable. expiry is what the node was told at its login, which may be lost with
// the configuration of that time. Other errors as for Do.
func (m *Master) Refuse(ctx context.Context, node, why string, expiry time.Duration) error {
	t, err := m.master()
	if err != nil {
		return err
	}
	return t.doubt.RefuseHolder(ctx, node, why, expiry)
}

// Unaccounted reports whether a node may hold something that the servers have lost. It is false if
// this server does not serve.
func (m *Master) Unaccounted(s *state.State, node string) bool {
	t := m.serving.Load()
	return t != nil && t.doubt.WaitsFor(s, node)
}

// WaitingForDoubt describes the open doubt for operators: what is waited for, and until when. It is
// "" if no doubt is open, or this server does not serve.
func (m *Master) WaitingForDoubt(s *state.State) string {
	t := m.serving.Load()
	if t == nil || !s.Doubt().Open() {
		return ""
	}
	return t.doubt.Describe(s)
}

// Judged records that all that a session holds is known here, or that it is about to hold nothing.
func (m *Master) Judged(session uint64) {
	if t := m.serving.Load(); t != nil {
		t.doubt.Judged(session)
	}
}

// Logout is Do for a logout. During a doubt it also clears the holder, unless its locks stay: with the node, or because
// a lockspace's member cannot log out.
func (m *Master) Logout(ctx context.Context, logout state.Logout) (state.Result, error) {
	t, err := m.master()
	if err != nil {
		return state.Result{}, err
	}
	return t.doubt.Logout(ctx, logout, m.Do)
}

// ReleasedLost records that a session of a node which the state does not know holds nothing.
func (m *Master) ReleasedLost(node string, session uint64) {
	if t := m.serving.Load(); t != nil {
		t.doubt.ReleasedLost(node, session)
	}
}

// SetPrograms records all programs of a node daemon, which has proved that the session is its own.
func (m *Master) SetPrograms(daemon uint64, programs []uint64) {
	if t := m.serving.Load(); t != nil {
		t.doubt.SetPrograms(daemon, programs)
	}
}

// Vouch takes the positions of a node daemon for the holders that cannot speak. left covers what its machine holds
// without a process, and is nil if the daemon does not know. Call it before Judged and SetPrograms for the same message.
func (m *Master) Vouch(s *state.State, daemon *member.Session, left *Position, programs []ProgramSeen) {
	if t := m.serving.Load(); t != nil && s.Doubt().Open() {
		t.doubt.Vouch(s, daemon, left, programs)
	}
}

// AwaitInvalidation waits until the value blocks are invalidated, if a session has revealed a loss. A session that
// attached earlier could read a stale block, or make one valid with a write that it sends again.
// Errors: ErrNotMaster, ctx's error.
func (m *Master) AwaitInvalidation(ctx context.Context) error {
	t, err := m.master()
	if err != nil {
		return err
	}
	return t.doubt.AwaitInvalidation(ctx, t.done)
}

// Incomplete reports whether this server is the master of a recovered cluster that must not serve nodes
// yet.
func (m *Master) Incomplete() (incomplete bool) {
	if t := m.serving.Load(); t != nil {
		m.cfg.Machine.View(func(s *state.State) { incomplete = t.doubt.IsIncomplete(s) })
	}
	return incomplete
}

package master

import (
	"context"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/internal/master/logloss"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// DoubtOver returns a channel that is closed when no doubt is open. It is nil if this server does not
// serve.
func (m *Master) DoubtOver() <-chan struct{} {
	if t := m.serving.Load(); t != nil {
		return t.doubt.Ended()
	}
	return nil
}

// CheckLogin judges the machine of a login by the log positions that it has seen. It returns ErrNotFenced, or at first
// ErrUnavailable, if the servers have lost one of them. Other errors as for Do.
func (m *Master) CheckLogin(ctx context.Context, req *gulmv1.LoginRequest) error {
	t, err := m.master()
	if err != nil {
		return err
	}
	return t.doubt.CheckLogin(ctx, req)
}

// CheckLogout is CheckLogin for a logout, with ErrNodeExpired.
func (m *Master) CheckLogout(ctx context.Context, node string, seen *gulmv1.MachineSeen) error {
	t, err := m.master()
	if err != nil {
		return err
	}
	return t.doubt.CheckLogout(ctx, node, seen)
}

// CheckStream is CheckLogout for the first message of the stream that a begins, or for a heartbeat on it, which also
// clears the session. session is zero if the state lacks it. The caller has proved to be the node of a.
func (m *Master) CheckStream(ctx context.Context, session member.Session, a *gulmv1.Attach, message *gulmv1.SessionRequest) error {
	t, err := m.master()
	if err != nil {
		return err
	}
	return t.doubt.CheckStream(ctx, session, a, message)
}

// LogPosition returns the end of the log that a state has applied.
func LogPosition(s *state.State) *gulmv1.LogPosition {
	return &gulmv1.LogPosition{Log: logloss.LogOf(s), Term: s.Term(), Index: s.Index()}
}

// Ahead returns the nodes whose machines have seen entries that the servers have lost, sorted. The configuration may lack
// them. There are none if this server does not serve.
func (m *Master) Ahead(s *state.State) []string {
	if t := m.serving.Load(); t != nil {
		return t.doubt.Ahead(s)
	}
	return nil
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

// Incomplete reports whether this server is the master of a recovered cluster that must not serve nodes
// yet.
func (m *Master) Incomplete() (incomplete bool) {
	if t := m.serving.Load(); t != nil {
		m.cfg.Machine.View(func(s *state.State) { incomplete = t.doubt.IsIncomplete(s) })
	}
	return incomplete
}

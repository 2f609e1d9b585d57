package rpc

import (
	"slices"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
)

// awaitedOf answers NodesRequest.awaited_of. A waiter without a stream could not use a grant, so a fault that cuts off the
// applications of all nodes fences none. Only a master has streams.
func (e *Edge) awaitedOf(req *gulmv1.NodesRequest) []uint64 {
	asked := slices.Clone(req.GetAwaitedOf()[:min(len(req.GetAwaitedOf()), lock.MaxConflicts)])
	if asked = slices.DeleteFunc(asked, e.cfg.Hub.IsAttached); len(asked) == 0 {
		return nil
	}
	e.cfg.Machine.View(func(s *state.State) {
		awaited := s.AwaitedSessions(e.cfg.Hub.IsAttached)
		asked = slices.DeleteFunc(asked, func(session uint64) bool {
			x, _ := s.Members().Session(session)
			return !awaited[session] || x.Node != req.GetNode()
		})
	})
	return asked
}

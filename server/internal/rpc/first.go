package rpc

import (
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/state"
)

// firstRequests returns those that a login carries. Below their level there are none, and the session sends them on its stream.
func (e *Edge) firstRequests(req *gulmv1.LoginRequest) ([]state.Request, error) {
	first, allowed := req.GetFirst(), []gulmv1.Op{gulmv1.Op_OP_JOIN, gulmv1.Op_OP_LOCK}
	for i, r := range first {
		if i >= len(allowed) || r.GetOp() != allowed[i] {
			return nil, gulmerr.New(gulmerr.ErrInvalid, "first: want OP_JOIN, and then at most one OP_LOCK")
		}
	}
	if len(first) == 0 || e.cfg.Machine.ClusterLevel() < state.FirstLevel {
		return nil, nil
	}
	return RequestsFromWire(first), nil
}

// firstReplies returns LoginReply.first for a login that has succeeded.
func (e *Edge) firstReplies(login *state.Login, result *state.Result) []*gulmv1.Reply {
	replies := result.Replies
	if len(replies) == 0 && len(login.First) > 0 {
		e.cfg.Machine.View(func(s *state.State) { replies = s.RepeatFirst(result.Login.Number, len(login.First)) })
	}
	return repliesToWire(replies, func() map[uint64]string { return e.nodesIn(replies) })
}

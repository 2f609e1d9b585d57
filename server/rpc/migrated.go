package rpc

import (
	"context"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/member"
	"lock_gulmd/server/state"
)

// The client library of release 2a4989d means other operations by the numbers 12, 16 and 17. Its login looks like any other,
// but it does not name its node in Attach, as all later libraries do. Programs with their own gRPC code need not either.

// sessionToAttach is Edge.session, but rejects what may be such a client in a cluster that was migrated from that release.
func (e *Edge) sessionToAttach(ctx context.Context, s *state.State, a *gulmv1.Attach) (member.Session, error) {
	found, err := e.session(ctx, s, a.GetSession(), a.GetLoginId())
	if err != nil || a.GetNode() != "" || s.Members().Migrated() == 0 {
		return found, err
	}
	return found, gulmerr.New(gulmerr.ErrVersion,
		"clients of release 2a4989d cannot use this cluster: rebuild the application with the present client library, or set Attach.node")
}

// refuseAmbiguous protects such a client in other clusters. Its request for a key reads as a QUERY that names a lock, and it
// would take the answer GRANTED for the grant.
func refuseAmbiguous(requests []state.Request) {
	for i := range requests {
		if r := &requests[i]; r.Op == state.OpQuery && r.Lock != 0 {
			r.Op = unknownOp
		}
	}
}

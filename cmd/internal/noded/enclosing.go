package noded

import (
	"context"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// Enclosing implements gulmv1.LocalServiceServer.
func (s localService) Enclosing(ctx context.Context, req *gulmv1.EnclosingRequest) (*gulmv1.EnclosingReply, error) {
	own, err := s.forwarder.own(ctx, req.GetLoginId())
	if err != nil {
		return nil, err
	}
	p, reply := s.forwarder.programs, &gulmv1.EnclosingReply{}
	for _, r := range p.list() {
		if r != own && p.jobs.Ties(r.LoginID, own.process().inJob()) {
			reply.Sessions = append(reply.Sessions, p.session(r))
		}
	}
	return reply, nil
}

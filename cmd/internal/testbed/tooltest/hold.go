package tooltest

import (
	"context"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// EndHold ends a hold of fs01.
func (s *Server) EndHold(_ context.Context, req *gulmv1.EndHoldRequest) (*gulmv1.EndHoldReply, error) {
	return &gulmv1.EndHoldReply{Nodes: []string{"fs01"}}, s.answerAsMaster("EndHold", req)
}

// DropValues succeeds for any lockspace.
func (s *Server) DropValues(_ context.Context, req *gulmv1.DropValuesRequest) (*gulmv1.DropValuesReply, error) {
	return &gulmv1.DropValuesReply{}, s.answerAsMaster("DropValues", req)
}

package tooltest

import (
	"context"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// EndHold ends a hold of fs01.
func (s *Server) EndHold(_ context.Context, req *gulmv1.EndHoldRequest) (*gulmv1.EndHoldReply, error) {
	return &gulmv1.EndHoldReply{Nodes: []string{"fs01"}}, s.answerAsMaster("EndHold", req)
}

// DrainNode finds every node as the caller wants it.
func (s *Server) DrainNode(_ context.Context, req *gulmv1.DrainNodeRequest) (*gulmv1.DrainNodeReply, error) {
	return &gulmv1.DrainNodeReply{Drained: !req.GetResume()}, s.answerAsMaster("DrainNode", req)
}

// DropValues succeeds for any lockspace.
func (s *Server) DropValues(_ context.Context, req *gulmv1.DropValuesRequest) (*gulmv1.DropValuesReply, error) {
	return &gulmv1.DropValuesReply{}, s.answerAsMaster("DropValues", req)
}

// EndJob knows one holder, on fs01. A call that names its session finds it gone, unless it is the order; but see
// Script.JobIsEnding.
func (s *Server) EndJob(_ context.Context, req *gulmv1.EndJobRequest) (*gulmv1.EndJobReply, error) {
	if err := s.answerAsMaster("EndJob", req); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if req.GetDryRun() && req.GetSession() != 0 && !s.script.JobIsEnding {
		return nil, gulmerr.ToStatus(gulmerr.New(gulmerr.ErrNotPending, "the lock has no holder with token %d", req.GetToken()))
	}
	return &gulmv1.EndJobReply{Node: "fs01", Process: "report[4711]", Session: 7, Token: 102, Ending: s.script.JobIsEnding}, nil
}

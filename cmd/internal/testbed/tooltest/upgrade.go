package tooltest

import (
	"context"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/transport"
)

// Upgrade implements AdminService. Without a script there is no upgrade.
func (s *Server) Upgrade(_ context.Context, req *gulmv1.UpgradeRequest) (*gulmv1.UpgradeReply, error) {
	if err := s.answerAsMaster("Upgrade", req); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.script.Upgrade == nil {
		return &gulmv1.UpgradeReply{Level: transport.OldestLevel, RaiseInMs: -1}, nil
	}
	return s.script.Upgrade, nil
}

// HoldUpgrade implements AdminService.
func (s *Server) HoldUpgrade(_ context.Context, req *gulmv1.HoldUpgradeRequest) (*gulmv1.HoldUpgradeReply, error) {
	return &gulmv1.HoldUpgradeReply{}, s.answerAsMaster("HoldUpgrade", req)
}

// FinishUpgrade implements AdminService.
func (s *Server) FinishUpgrade(_ context.Context, req *gulmv1.FinishUpgradeRequest) (*gulmv1.FinishUpgradeReply, error) {
	return &gulmv1.FinishUpgradeReply{}, s.answerAsMaster("FinishUpgrade", req)
}

package rpc

import (
	"context"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/internal/state"
)

// Upgrade returns the programs of the lock servers and how far an upgrade is.
func (e *Edge) Upgrade(context.Context, *gulmv1.UpgradeRequest) (*gulmv1.UpgradeReply, error) {
	t, err := e.term()
	if err != nil {
		return nil, err
	}
	reply := &gulmv1.UpgradeReply{RaiseInMs: -1}
	e.cfg.Machine.View(func(s *state.State) {
		reply.Level, reply.Version, reply.HeldBy = s.Level(), s.Upgrade().Release, s.Upgrade().Held
	})
	for _, p := range e.cfg.Replica.Status().Peers {
		reply.Servers = append(reply.Servers, &gulmv1.ServerProgram{Name: p.Name, Level: p.Level, Version: p.Release})
	}

	level, release, err := e.cfg.Master.NextLevel()
	reply.NextLevel, reply.NextVersion = level, release
	if err != nil {
		reply.Obstacle = err.Error()
	}
	if level, at := t.RaiseAt(); level != 0 && reply.GetHeldBy() == "" {
		reply.RaiseInMs = max(0, time.Until(at).Milliseconds())
	}
	return reply, nil
}

// HoldUpgrade keeps the master from finishing an upgrade unasked.
func (e *Edge) HoldUpgrade(ctx context.Context, req *gulmv1.HoldUpgradeRequest) (*gulmv1.HoldUpgradeReply, error) {
	who, err := operator(ctx, req.GetOperator())
	if err != nil {
		return nil, err
	}
	t, err := e.term()
	if err != nil {
		return nil, err
	}
	return &gulmv1.HoldUpgradeReply{}, t.HoldUpgrade(ctx, who)
}

// FinishUpgrade makes the cluster use what its lock servers know.
func (e *Edge) FinishUpgrade(ctx context.Context, req *gulmv1.FinishUpgradeRequest) (*gulmv1.FinishUpgradeReply, error) {
	who, err := operator(ctx, req.GetOperator())
	if err != nil {
		return nil, err
	}
	t, err := e.term()
	if err != nil {
		return nil, err
	}
	return &gulmv1.FinishUpgradeReply{}, t.FinishUpgrade(ctx, req.GetLevel(), who)
}

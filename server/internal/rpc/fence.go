package rpc

import (
	"cmp"
	"context"
	"time"

	"lock_gulmd/fence"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/rpc/status"
	"lock_gulmd/server/internal/state/member"
)

// Fences returns the fence ledger.
func (e *Edge) Fences(_ context.Context, req *gulmv1.FencesRequest) (*gulmv1.FencesReply, error) {
	reply := &gulmv1.FencesReply{Nodes: e.model.Ledgers(req.GetNode())}
	if req.GetNode() == "" || len(reply.GetNodes()) > 0 {
		return reply, nil
	}

	// A node that has never logged in has an empty ledger.
	if err := e.checkNode(req.GetNode()); err != nil {
		return nil, err
	}
	reply.Nodes = []*gulmv1.FenceLedger{{Node: req.GetNode()}}
	return reply, nil
}

func attemptFromWire(a *gulmv1.FenceAttempt) member.Attempt {
	return member.Attempt{
		Method: a.GetMethod(), Device: a.GetDevice(), Agent: a.GetAgent(), Outcome: a.GetOutcome(), Output: a.GetOutput(),
		Start: a.GetStartMs(), Duration: a.GetDurationMs(), Late: a.GetLate(),
	}
}

// ReportFence records the end of a fence attempt that another server began as master.
func (e *Edge) ReportFence(ctx context.Context, req *gulmv1.ReportFenceRequest) (*gulmv1.ReportFenceReply, error) {
	if err := e.checkMember(ctx, req.GetServer()); err != nil {
		return nil, err
	}
	t, err := e.term()
	if err != nil {
		return nil, err
	}
	id := member.NodeID{Node: req.GetNode(), Incarnation: req.GetIncarnation()}
	return &gulmv1.ReportFenceReply{}, t.Record(ctx, master.Report{NodeID: id, Attempt: attemptFromWire(req.GetAttempt())})
}

// AttemptToWire converts an attempt for a message.
func AttemptToWire(a member.Attempt) *gulmv1.FenceAttempt { return status.AttemptToWire(a) }

// RehearseFence tests fence devices without fencing.
func (e *Edge) RehearseFence(ctx context.Context, req *gulmv1.RehearseFenceRequest) (*gulmv1.RehearseFenceReply, error) {
	if req.GetNode() != "" {
		if err := e.checkNode(req.GetNode()); err != nil {
			return nil, err
		}
	}
	t, err := e.term()
	if err != nil {
		return nil, err
	}
	answers, err := t.Fencing.RehearseNow(ctx, req.GetNode())
	if err != nil {
		return nil, err
	}
	reply := &gulmv1.RehearseFenceReply{}
	for _, x := range answers {
		var servers []*gulmv1.ServerRehearsal
		for _, a := range x.Servers() {
			servers = append(servers, &gulmv1.ServerRehearsal{Server: a.Server, Power: string(a.Power), Reason: a.Reason})
		}
		reply.Outlets = append(reply.Outlets, &gulmv1.FenceRehearsal{
			Node: x.NodeID.Node, Method: x.Method, Agent: x.Agent, DurationMs: x.Duration.Milliseconds(), Live: x.Live, Alarm: e.rehearsalAlarm(&x),
			Outlet: &gulmv1.FenceOutlet{
				Device: x.Outlet.Device, Plug: x.Outlet.Plug, Power: string(x.Power), StampMs: x.Start.UnixMilli(), Reason: x.Reason,
			},
			Servers: servers,
		})
	}
	return reply, nil
}

// RehearseOutlet tests one outlet for the master.
func (e *Edge) RehearseOutlet(stream gulmv1.PeerService_RehearseOutletServer) error {
	req, err := stream.Recv()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()
	if err := e.checkMember(ctx, req.GetServer()); err != nil {
		return err
	}
	go func() { // only the return of this handler ends Recv, so it cannot be waited for
		_, _ = stream.Recv()
		cancel()
	}()

	outlet := fence.Outlet{Device: req.GetDevice(), Plug: req.GetPlug(), Print: req.GetPrint()}
	x, err := e.cfg.Master.RehearseFor(ctx, req.GetServer(), member.NodeID{Node: req.GetNode(), Incarnation: req.GetIncarnation()}, outlet)
	if err != nil {
		return gulmerr.New(gulmerr.ErrUnavailable, "%v", err)
	}
	return stream.Send(&gulmv1.RehearseOutletReply{Power: string(x.Power), Reason: x.Reason, Tried: x.Tried})
}

// rehearsalAlarm adds what no device can tell: a void step also answers.
func (e *Edge) rehearsalAlarm(x *master.Rehearsal) string {
	plan, _ := e.cfg.Cluster().RehearsalPlan(x.NodeID.Node)
	n := e.nodeState(x.NodeID.Node)
	return cmp.Or(e.cfg.Master.Assess(plan, &n).VoidAt(x.Outlet), x.Alarm)
}

// RecordFence records a fence that an operator ran by hand.
func (e *Edge) RecordFence(ctx context.Context, req *gulmv1.RecordFenceRequest) (*gulmv1.RecordFenceReply, error) {
	who, err := operator(ctx, req.GetOperator())
	if err != nil {
		return nil, err
	}

	f := req.GetFence()
	m := member.ManualFence{Operator: who, Stamp: time.Now().UnixMilli(), Fenced: f.GetFenced(), By: f.GetBy()}
	for _, a := range f.GetAttempts() {
		m.Attempts = append(m.Attempts, attemptFromWire(a))
	}
	t, err := e.term()
	if err != nil {
		return nil, err
	}
	if err := t.NoteManual(ctx, req.GetNode(), m); err != nil {
		return nil, err
	}
	return &gulmv1.RecordFenceReply{}, nil
}

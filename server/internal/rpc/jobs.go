package rpc

import (
	"context"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/text"
	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/metrics"
	"lock_gulmd/server/internal/rpc/status"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
)

// jobWait returns what a login says about its job. It is never a reason to reject a login.
func jobWait(req *gulmv1.LoginRequest) member.JobWait {
	wait := small[member.JobWait](req.GetJob())
	if wait > member.JobWaitUnlimited {
		return member.JobWaitUnknown
	}
	return wait
}

// ReportKill records that a job was killed on the caller's node. It cuts what is too long: a report that was rejected for its
// content would block the node's later ones.
func (e *Edge) ReportKill(ctx context.Context, req *gulmv1.ReportKillRequest) (*gulmv1.ReportKillReply, error) {
	t, err := e.term()
	if err != nil {
		return nil, err
	}
	var daemon member.Session
	e.cfg.Machine.View(func(s *state.State) { daemon, err = e.session(ctx, s, req.GetSession(), req.GetLoginId()) })
	if err != nil {
		return nil, confirmed(ctx, t, err)
	}

	result, err := t.Do(ctx, state.ReportKill{
		NodeID: member.NodeID{Node: daemon.Node, Incarnation: daemon.Incarnation}, Report: req.GetId(),
		Lockspace: text.Clip(string(req.GetLockspace()), member.MaxLockspaceName), Lock: text.Clip(string(req.GetLock()), lock.MaxName),
		By: metrics.KillReasonOf(req.GetReason()).Name, Text: killText(req),
	})
	if err != nil {
		return nil, err
	}
	return &gulmv1.ReportKillReply{}, master.Refused(result.Reason, "report of a killed job")
}

// killText returns the text of a report's event. The event has the time of the report, so the text says how late that is.
func killText(req *gulmv1.ReportKillRequest) string {
	words := metrics.KillReasonOf(req.GetReason()).Text
	if req.GetProcess() != "" {
		words += "; process " + status.Printable(req.GetProcess())
	}
	if age := status.Millis(req.GetAgeMs()).Truncate(time.Second); age > 0 {
		words += "; reported " + age.String() + " later"
	}
	return words
}

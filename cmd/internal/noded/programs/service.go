package programs

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/noded/joblife"
	"lock_gulmd/cmd/internal/noded/jobs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/text"
)

// maxJobText bounds the texts of a request.
const maxJobText = 4096

// Service has the calls of gulmv1.LocalServiceServer that concern jobs.
type Service struct {
	gulmv1.UnimplementedLocalServiceServer
	Programs *Programs
}

// AddJob implements gulmv1.LocalServiceServer.
func (s Service) AddJob(ctx context.Context, req *gulmv1.AddJobRequest) (*gulmv1.AddJobReply, error) {
	p := s.Programs
	r, err := s.Programs.Own(ctx, req.GetLoginId())
	switch {
	case err != nil:
		return nil, err
	case p.hasLoggedOut(r):
		return nil, ErrLoggedOut
	case req.GetFunction() && req.GetLeaseMs() == 0:
		return nil, gulmerr.New(gulmerr.ErrInvalid, "function needs lease_ms")
	case req.GetLeaseMs() < 0 || req.GetLeaseMs() > 1<<32:
		return nil, gulmerr.New(gulmerr.ErrInvalid, "lease_ms is %d, which is negative or too large", req.GetLeaseMs())
	case !mayName(ctx, req.GetLockspace()):
		return nil, gulmerr.New(gulmerr.ErrPermission, "this socket is for another lockspace")
	case req.GetMaxTimeMs() < 0:
		return nil, gulmerr.New(gulmerr.ErrInvalid, "max_time_ms is %d, which is negative", req.GetMaxTimeMs())
	case max(len(req.GetLockspace()), len(req.GetLock())) > maxJobText:
		return nil, gulmerr.New(gulmerr.ErrInvalid, "lockspace and lock: want up to %d bytes each", maxJobText)
	}
	if err := p.admitJob(r); err != nil {
		return nil, err
	}
	logins := []string{r.LoginID}
	for _, id := range req.GetOuterLoginIds() {
		// One that is over, or belongs to another node daemon, has no lock to keep here.
		if outer, err := s.Programs.Own(ctx, id); err == nil && !slices.Contains(logins, outer.LoginID) {
			logins = append(logins, outer.LoginID)
		}
	}
	job := p.requestFor(r, logins, req)
	added, err := p.addJob(ctx, r, job, req.GetToken(), func() {})
	if err != nil {
		return nil, err
	}
	return &gulmv1.AddJobReply{Job: added.ID, NoCgroup: added.NoCgroup, EnforcesTerms: true, TracksParent: job.Kind == jobs.Parent, GuardsLeases: true}, nil
}

// JobStarted implements gulmv1.LocalServiceServer.
func (s Service) JobStarted(ctx context.Context, req *gulmv1.JobStartedRequest) (*gulmv1.JobStartedReply, error) {
	return &gulmv1.JobStartedReply{}, forOwner(ctx, func(owner jobtree.Process) error {
		return s.Programs.jobs.Started(req.GetJob(), owner, int(req.GetPid()))
	})
}

// DoomJob implements gulmv1.LocalServiceServer.
func (s Service) DoomJob(ctx context.Context, req *gulmv1.DoomJobRequest) (*gulmv1.DoomJobReply, error) {
	return &gulmv1.DoomJobReply{}, forOwner(ctx, func(owner jobtree.Process) error {
		var order joblife.Order
		if req.GetInDoubt() {
			order.Reason = joblife.LockLost
		}
		return s.Programs.jobs.Act(req.GetJob(), owner, order)
	})
}

// KillJob implements gulmv1.LocalServiceServer.
func (s Service) KillJob(ctx context.Context, req *gulmv1.KillJobRequest) (*gulmv1.KillJobReply, error) {
	return &gulmv1.KillJobReply{}, forOwner(ctx, func(owner jobtree.Process) error {
		order := joblife.Order{Phase: joblife.Killed}
		if job := req.GetUnreported(); job != nil {
			defer s.reportLate(ctx, req.GetJob(), owner, job)
		} else if req.GetInDoubt() {
			order.Reason = joblife.LockLost
		}
		return s.Programs.jobs.Act(req.GetJob(), owner, order)
	})
}

// reportLate is for a job that its owner has killed and told by itself.
func (s Service) reportLate(ctx context.Context, id string, owner jobtree.Process, job *gulmv1.AddJobRequest) {
	p, process := s.Programs, fmt.Sprintf("application[%d]", owner.PID)
	if r, err := s.Programs.Own(ctx, job.GetLoginId()); err == nil {
		process = r.String()
	}
	if len(job.GetLockspace()) == 0 || !mayName(ctx, job.GetLockspace()) {
		return
	}
	if p.servers.Pace(ctx, 1) != nil { // it becomes an entry in the servers' log
		return
	}
	lockspace, lock := text.Clip(string(job.GetLockspace()), maxKillText), text.Clip(string(job.GetLock()), maxKillText)
	p.report(killedJob{Key: id, Lockspace: lockspace, Lock: lock, Process: process, Reason: joblife.LockLost})
}

// DropJob implements gulmv1.LocalServiceServer.
func (s Service) DropJob(ctx context.Context, req *gulmv1.DropJobRequest) (*gulmv1.DropJobReply, error) {
	return &gulmv1.DropJobReply{}, forOwner(ctx, func(owner jobtree.Process) error { return s.Programs.dropJob(req.GetJob(), owner) })
}

// Hold implements gulmv1.LocalServiceServer.
func (s Service) Hold(ctx context.Context, req *gulmv1.HoldRequest) (*gulmv1.HoldReply, error) {
	r, err := s.Programs.Own(ctx, req.GetLoginId())
	if err != nil {
		return nil, err
	}
	ms := req.GetHoldMs()
	if ms < 0 || ms > int64(math.MaxInt64/time.Millisecond) {
		return nil, gulmerr.New(gulmerr.ErrInvalid, "hold_ms is %d, which is negative or too large", ms)
	}
	return &gulmv1.HoldReply{}, s.Programs.setHold(r, minHold{s.Programs.kernel.Uptime(), time.Duration(ms) * time.Millisecond})
}

// Enclosing implements gulmv1.LocalServiceServer.
func (s Service) Enclosing(ctx context.Context, req *gulmv1.EnclosingRequest) (*gulmv1.EnclosingReply, error) {
	own, err := s.Programs.Own(ctx, req.GetLoginId())
	if err != nil {
		return nil, err
	}
	if err := s.Programs.servers.Pace(ctx, 1); err != nil { // it goes through all jobs
		return nil, err
	}
	sessions, err := s.Programs.Enclosing(own)
	return &gulmv1.EnclosingReply{Sessions: sessions}, err
}

// Enclosing returns the sessions of other programs that cannot end before this one has exited.
func (p *Programs) Enclosing(own *Record) (sessions []uint64, _ error) {
	logins, err := p.jobs.Enclosing(own.process().InJob(), false)
	if err != nil {
		return nil, jobError(err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, login := range logins {
		if r := p.byID[login]; r != nil && r != own {
			sessions = append(sessions, r.Session)
		}
	}
	return sessions, nil
}

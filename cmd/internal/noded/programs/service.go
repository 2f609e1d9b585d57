package programs

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"lock_gulmd/client/jobtree"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/text"
)

const (
	// JobDir in the run directory has the jobs of the programs.
	JobDir = "jobs"
	// maxJobText bounds the texts of a request.
	maxJobText = 4096
)

// Service has the calls of gulmv1.LocalServiceServer that concern jobs.
type Service struct {
	gulmv1.UnimplementedLocalServiceServer
	Programs *Programs
}

// AddJob implements gulmv1.LocalServiceServer.
func (s Service) AddJob(ctx context.Context, req *gulmv1.AddJobRequest) (*gulmv1.AddJobReply, error) {
	p := s.Programs
	r, err := s.Programs.Own(ctx, req.GetLoginId())
	switch streams := req.GetStreams(); {
	case err != nil:
		return nil, err
	case p.hasLoggedOut(r):
		return nil, ErrLoggedOut
	case len(streams) > 3 || slices.ContainsFunc(streams, func(id string) bool { return id == "" || len(id) > maxJobText }):
		return nil, gulmerr.New(gulmerr.ErrInvalid, "streams: want up to 3, of 1 to %d bytes each", maxJobText)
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
	j, err := newJob(r, req)
	if err != nil {
		return nil, jobError(err)
	}
	lease := newLeaseDeadlines(time.Duration(req.GetLeaseMs())*time.Millisecond, p.servers.Expiry())
	deadline := cmp.Or(lease.Kill, p.leaseOf(r).Kill) // the lease of an application ends all its jobs
	if deadline != 0 {
		done, err := p.admitLeased(r.user(), p.servers.Expiry())
		if err != nil {
			return nil, err
		}
		defer done()
	}
	noCgroup, err := p.jobs.Add(j, logins, deadline, cmp.Or(p.NoCgroup, text.Clip(req.GetNoCgroup(), maxJobText)))
	if err == nil {
		err = p.setTerms(r, j.ID, lease, req)
	}
	if err != nil {
		_ = p.dropJob(j.ID, j.Owner) // it may not have been added
		return nil, p.recordError("the job", err)
	}
	return &gulmv1.AddJobReply{Job: j.ID, NoCgroup: noCgroup, EnforcesTerms: true, TracksParent: j.OfParent}, nil
}

// newJob returns the job that a program asks for.
func newJob(r *Record, req *gulmv1.AddJobRequest) (*jobtree.Job, error) {
	j := jobtree.New(r.process().InJob(), r.UID)
	j.Streams, j.Descriptor, j.ConfinedTo = req.GetStreams(), r.descriptor(), r.user().Lockspace
	if req.GetParent() {
		return j, j.AdoptParent()
	}
	j.Only = req.GetCommandOnly()
	if req.GetExec() {
		return j, j.Become()
	}
	return j, nil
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
		if req.GetInDoubt() {
			s.Programs.announceDoubt(req.GetJob(), owner)
		}
		return s.Programs.jobs.Doom(req.GetJob(), owner)
	})
}

// KillJob implements gulmv1.LocalServiceServer.
func (s Service) KillJob(ctx context.Context, req *gulmv1.KillJobRequest) (*gulmv1.KillJobReply, error) {
	return &gulmv1.KillJobReply{}, forOwner(ctx, func(owner jobtree.Process) error {
		if job := req.GetUnreported(); job != nil {
			defer s.reportLate(ctx, req.GetJob(), owner, job)
		} else if req.GetInDoubt() {
			s.Programs.announceDoubt(req.GetJob(), owner)
		}
		return s.Programs.jobs.Kill(req.GetJob(), owner)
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
	p.report(killedJob{Key: id, Lockspace: lockspace, Lock: lock, Process: process, Reason: lockInDoubt})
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
	p, reply := s.Programs, &gulmv1.EnclosingReply{}
	if err := p.servers.Pace(ctx, 1); err != nil { // it examines all jobs, and a kill waits while its job is examined
		return nil, err
	}
	for _, r := range p.List() {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		if r == own {
			continue
		}
		tied, err := p.jobs.Ties(r.LoginID, own.process().InJob())
		if err != nil {
			return nil, jobError(err)
		}
		if tied {
			reply.Sessions = append(reply.Sessions, p.Session(r))
		}
	}
	return reply, nil
}

package programs

import (
	"context"

	"lock_gulmd/cmd/internal/noded/jobs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// This file has the calls that keep the set-up of a job out of the time in which it has its lock.

// PrepareJob implements gulmv1.LocalServiceServer.
func (s Service) PrepareJob(ctx context.Context, req *gulmv1.PrepareJobRequest) (*gulmv1.PrepareJobReply, error) {
	r, err := s.Programs.Own(ctx, req.GetLoginId())
	if err != nil {
		return nil, err
	}
	return &gulmv1.PrepareJobReply{}, s.Programs.reserveCgroup(ctx, r, req.GetParent())
}

func (p *Programs) reserveCgroup(ctx context.Context, r *Record, parent bool) error {
	if err := r.beginCall(ctx); err != nil { // the end of the session removes the cgroup, so it must not come in between
		return err
	}
	defer r.endCall()
	if r.over {
		return ErrLoggedOut
	}
	job := jobs.Request{Claim: p.claimOf(r), Kind: jobs.Exec}
	if parent {
		job.Kind = jobs.Parent
	}
	if err := p.jobs.Reserve(job); err != nil {
		return jobError(err)
	}
	return nil
}

// ReleaseJob implements gulmv1.LocalServiceServer.
func (s Service) ReleaseJob(ctx context.Context, req *gulmv1.ReleaseJobRequest) (*gulmv1.ReleaseJobReply, error) {
	p := s.Programs
	r, err := p.Own(ctx, req.GetLoginId())
	if err != nil {
		return nil, err
	}
	return p.releaseJob(r)
}

func (p *Programs) releaseJob(r *Record) (*gulmv1.ReleaseJobReply, error) {
	r.ordering.Lock()
	defer r.ordering.Unlock()
	if p.endingOf(r).Reason != 0 || p.orderOf(r).Reason != 0 || !p.jobs.Release(r.LoginID, false) {
		return &gulmv1.ReleaseJobReply{Ending: true}, nil
	}
	if p.jobs.Has(r.LoginID) || p.holdLeft(r) > 0 {
		return &gulmv1.ReleaseJobReply{}, nil
	}
	p.finishRun(r)
	if err := p.update(r, func() { r.Terms, r.Hold = JobTerms{}, minHold{} }); err != nil {
		return nil, p.recordError("the release", err)
	}
	return &gulmv1.ReleaseJobReply{Reusable: true}, nil
}

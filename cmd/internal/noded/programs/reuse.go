package programs

import (
	"context"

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
	if p.NoCgroup != "" || p.jobs.HasReserved(r.LoginID) {
		return nil
	}
	if err := r.beginCall(ctx); err != nil { // the end of the session removes the cgroup, so it must not come in between
		return err
	}
	defer r.endCall()
	if r.over {
		return ErrLoggedOut
	}
	j, err := newJob(r, &gulmv1.AddJobRequest{Parent: parent, Exec: !parent})
	if err == nil {
		err = p.jobs.Reserve(j, r.LoginID)
	}
	if err != nil {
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
	if p.jobs.HasParentInCgroup(r.LoginID) {
		_ = p.reserveCgroup(ctx, r, true) // else the parent is moved back, and again for its next lock
	}
	return p.releaseJob(r)
}

func (p *Programs) releaseJob(r *Record) (*gulmv1.ReleaseJobReply, error) {
	// A kill is either announced before the release, or finds neither the job nor its terms.
	r.killing.Lock()
	defer r.killing.Unlock()
	if p.endingOf(r).Reason != 0 || p.orderOf(r).Reason != 0 {
		return &gulmv1.ReleaseJobReply{Ending: true}, nil
	}
	p.jobs.ReleaseParent(r.LoginID)
	if p.jobs.Has(r.LoginID) || p.holdLeft(r) > 0 {
		return &gulmv1.ReleaseJobReply{}, nil
	}
	p.finishRun(r)
	if err := p.update(r, func() { r.Terms, r.Hold = JobTerms{}, minHold{} }); err != nil {
		return nil, p.recordError("the release", err)
	}
	return &gulmv1.ReleaseJobReply{Reusable: true}, nil
}

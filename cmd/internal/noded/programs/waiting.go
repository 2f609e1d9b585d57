package programs

import (
	"context"
	"slices"

	"lock_gulmd/cmd/internal/noded/jobs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// beginWaiting makes a job of a program that has logged in with a lease. The lease applies from just before it learns of its first grant.
func (p *Programs) beginWaiting(r *Record) error {
	job := jobs.Request{Claim: p.claimOf(r), Kind: jobs.Program}
	job.Waiting = true
	if _, err := p.addClaim(r, job); err != nil {
		p.forget(r)
		return p.recordError("the application", err)
	}
	return nil
}

func (p *Programs) endWaiting(ctx context.Context, r *Record) error {
	id, err := p.jobs.Grant(r.LoginID)
	if err != nil || id == "" {
		return err
	}
	return p.confirmGuard(ctx, id)
}

// WitnessGrants extends the function that sees each message of one stream before the program does.
func (p *Programs) WitnessGrants(ctx context.Context, r *Record, note func(*gulmv1.SessionReply) error) func(*gulmv1.SessionReply) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	waiting := r.Lease.Kill != 0 && !r.InFunction
	return func(message *gulmv1.SessionReply) error {
		if waiting && mayGrant(message) {
			if err := p.endWaiting(ctx, r); err != nil {
				return err
			}
			waiting = false
		}
		return note(message)
	}
}

// mayGrant is false only for a message that certainly gives its session nothing.
func mayGrant(message *gulmv1.SessionReply) bool {
	if len(message.GetEvents())+len(message.GetJournals())+len(message.GetViews())+len(message.GetSettled()) > 0 {
		return true
	}
	return slices.ContainsFunc(message.GetReplies(), func(reply *gulmv1.Reply) bool {
		switch reply.GetOutcome() {
		case gulmv1.Outcome_OUTCOME_REFUSED, gulmv1.Outcome_OUTCOME_QUEUED, gulmv1.Outcome_OUTCOME_CANCELLED, gulmv1.Outcome_OUTCOME_JOINED:
			return false
		default:
			return true
		}
	})
}

package programs

import (
	"cmp"
	"context"
	"slices"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
)

// LogIn gets the session of a program that has been added. admit may still hold a first login back when the servers have answered.
func (p *Programs) LogIn(ctx context.Context, r *Record, more *gulmv1.LoginRequest, admit func() error) (*gulmv1.LoginReply, error) {
	if err := r.beginCall(ctx); err != nil {
		return nil, err
	}
	defer r.endCall()
	if r.over || p.hasLoggedOut(r) {
		return nil, ErrLoggedOut
	}
	reply, err := p.askLogin(context.WithoutCancel(ctx), r, more) // a call that ended with the program's would be unanswered
	if err != nil {
		if r.Session == 0 && isFinal(err) {
			r.over = true
			p.forget(r)
		}
		return nil, err
	}
	// A program counts as a holder once its session is recorded, so that is not done for one that will not learn of it.
	if r.Session == 0 {
		if err := cmp.Or(ctx.Err(), admit()); err != nil {
			return nil, err
		}
	}
	return reply, p.loggedIn(r, reply)
}

func (p *Programs) askLogin(ctx context.Context, r *Record, more *gulmv1.LoginRequest) (*gulmv1.LoginReply, error) {
	reply, err := p.servers.AskLogin(ctx, r, more)
	if err != nil && !isFinal(err) {
		r.unanswered = true
	}
	return reply, err
}

// isFinal reports whether the servers have refused a login, so that there is no session.
func isFinal(err error) bool {
	row, known := gulmerr.Lookup(gulmerr.FromStatus(err))
	return known && !slices.Contains(undecided, row.Reason)
}

// undecided are the errors of a login that say nothing about an earlier attempt. LIMIT is for a call that has not reached the log.
var undecided = []string{"UNAVAILABLE", "INTERNAL", "NOT_MASTER", "NO_QUORUM", "SHUTTING_DOWN", "STALE_TERM", "LIMIT"}

// Logout records the logout of a program. Its watcher ends the session, as after an exit, so the program need not wait for that.
func (p *Programs) Logout(ctx context.Context, req *gulmv1.LogoutRequest) (*gulmv1.LogoutReply, error) {
	if req.GetSession() == 0 { // first, so that the login is either rejected or found
		p.abandon(req.GetLoginId())
	}
	r, err := p.Own(ctx, req.GetLoginId())
	if err != nil {
		return nil, err
	}
	p.noteResult(r, req.GetRun())
	if inTime := p.jobs.Release(r.LoginID, req.GetAfterJobs()); (req.GetAfterJobs() || !inTime) && p.deferLogout(r) {
		return &gulmv1.LogoutReply{}, nil
	}
	p.loggedOut(r)
	if p.holdLeft(r) > 0 {
		return &gulmv1.LogoutReply{}, nil
	}
	return &gulmv1.LogoutReply{}, p.awaitLogout(ctx, r)
}

// EndSession makes one attempt to end the session of a program. It returns nil if there is none.
func (p *Programs) EndSession(ctx context.Context, r *Record) error {
	if err := r.beginCall(ctx); err != nil {
		return err
	}
	defer r.endCall()
	if r.over {
		return nil
	}
	err := p.logout(ctx, r, !p.hasLoggedOut(r))
	r.over = err == nil
	return err
}

// logout ends the session of a program, which may have ended without a logout.
func (p *Programs) logout(ctx context.Context, r *Record, ended bool) error {
	session := r.Session
	if session == 0 { // the servers may have logged it in without an answer
		reply, err := p.askLogin(ctx, r, nil)
		if err != nil {
			if isFinal(err) {
				return nil
			}
			return err
		}
		session = reply.GetSession()
	}
	return p.servers.AskLogout(ctx, r, session, ended)
}

// EndDueSessions ends the sessions that their watchers had begun to end. The logout of the node would treat a program
// that has logged out as a killed one, and keep its locks until the next boot. The servers take their minimum holds over.
func (p *Programs) EndDueSessions(ctx context.Context) {
	for _, r := range p.List() {
		if !r.due.Load() {
			continue
		}
		for p.endBeforeLogout(ctx, r) != nil {
			if !timing.Sleep(ctx, retryPeriod) {
				p.Log.Warn("end of a session is not confirmed: its locks may stay held until the next boot", "process", r)
				return // the logout of the node is still tried, since it prevents a fence
			}
		}
		p.forget(r)
	}
}

// endBeforeLogout is EndSession, but gives up a hold that the servers reject: that is no reason to delay a shutdown.
func (p *Programs) endBeforeLogout(ctx context.Context, r *Record) error {
	err := gulmerr.FromStatus(p.EndSession(ctx, r))
	left := p.holdLeft(r)
	if left == 0 || !rejectsHold(err) {
		return err
	}
	p.Log.Warn("minimum hold time is cut short, the node logs out", "process", r, "dur", left, "err", err)
	_ = p.update(r, func() { r.Hold = minHold{} }) // the record is about to be removed
	return p.EndSession(ctx, r)
}

// loggedIn records the session of a program, and the grant that an application learns of with that.
func (p *Programs) loggedIn(r *Record, reply *gulmv1.LoginReply) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	r.Session = reply.GetSession()
	if first := reply.GetFirst(); len(first) > 1 && first[1].GetToken() != 0 {
		if r.Request.ID != "" { // Begin saves it before its program learns anything
			return nil
		}
		r.History.noteToken(first[1].GetToken(), p.kernel.Uptime())
	}
	if err := p.save(r); err != nil {
		return p.recordError("the session", err)
	}
	return nil
}

// loggedOut records that a program has stopped using its locks, so that its end means nothing any more. A new watcher ends its session.
func (p *Programs) loggedOut(r *Record) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if r.LoggedOut || p.byID[r.LoginID] != r {
		return
	}
	r.LoggedOut = true
	if err := p.save(r); err != nil {
		p.Log.Warn("logout of an application is not recorded", "process", r, "err", err)
	}
	r.forgotten()
	p.watch(r)
}

// hasLoggedOut reports whether a program has asked for its logout.
func (p *Programs) hasLoggedOut(r *Record) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return r.LoggedOut
}

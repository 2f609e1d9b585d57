package session

import (
	"context"
	"slices"
	"sync"
	"time"

	"lock_gulmd/client/internal/job"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// poolIdle is how long a session without a lock waits for the next one. It is short, since a session makes its node a member of the
// lockspace, and keeps the node daemon from stopping. A caller that pauses for longer hardly notices a login.
const poolIdle = 50 * time.Millisecond

// SessionPool lets jobs of HoldForParent that follow each other share a session, which saves the login, the join and the logout. A
// session has one job at a time, because the node daemon limits, holds and ends whole sessions. All jobs of a pool must have the same
// Config. It is for "gulm_tool run". The zero value is ready.
type SessionPool struct {
	mu sync.Mutex
	// idle has the sessions until they are taken or have logged out, the newest last.
	idle []*idleSession
}

// sessionTerms are the options of a job that its session keeps.
type sessionTerms struct {
	lockspace string
	policy    Policy
	lease     time.Duration
	wait      gulmv1.JobWait
}

// excludes reports whether a session with the one terms makes the join of the other fail.
func (t sessionTerms) excludes(other sessionTerms) bool {
	return t.lockspace == other.lockspace && (t.policy != other.policy || t.lease != other.lease)
}

type idleSession struct {
	node  *Node
	terms sessionTerms
	// logout belongs to whoever stops it. gone is closed when it has run.
	logout *time.Timer
	gone   chan struct{}
}

// WithSessionPool takes the session of a job from a pool, and returns it there.
func WithSessionPool(p *SessionPool) RunOption { return func(r *run) { r.pool = p } }

// Close logs the idle sessions out.
func (p *SessionPool) Close() { p.logOut(func(sessionTerms) bool { return true }) }

// logOut returns when the idle sessions that match have logged out, or have left that to the background.
func (p *SessionPool) logOut(match func(sessionTerms) bool) {
	var leaving []*idleSession
	p.mu.Lock()
	for _, s := range p.idle {
		if !match(s.terms) {
			continue
		}
		if s.logout.Stop() {
			s.logout.Reset(0)
		}
		leaving = append(leaving, s)
	}
	p.mu.Unlock()
	for _, s := range leaving {
		<-s.gone
	}
}

// take returns nil if no session with these terms is idle.
func (p *SessionPool) take(terms sessionTerms) *Node {
	p.logOut(terms.excludes)
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, s := range slices.Backward(p.idle) {
		if s.terms == terms && s.logout.Stop() {
			p.idle = slices.Delete(p.idle, i, i+1)
			close(s.gone) // logOut may wait for it
			return s.node
		}
	}
	return nil
}

func (p *SessionPool) put(n *Node, terms sessionTerms) {
	s := &idleSession{node: n, terms: terms, gone: make(chan struct{})}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.idle = append(p.idle, s)
	s.logout = time.AfterFunc(poolIdle, func() {
		defer close(s.gone)
		_ = n.logoutOfRun(context.Background()) // it has no lock, and no caller to tell
		p.mu.Lock()
		defer p.mu.Unlock()
		p.idle = slices.DeleteFunc(p.idle, func(other *idleSession) bool { return other == s })
	})
}

func (r *run) sessionTerms() sessionTerms {
	return sessionTerms{lockspace: r.lockspace, policy: r.join.Policy, lease: r.join.Lease, wait: r.config.job}
}

// sharesSession is false for a candidate, whose session is for its election.
func (r *run) sharesSession() bool { return r.pool != nil && !r.isCandidate() }

// logIn returns a session for the job.
func (r *run) logIn(ctx context.Context) (*Node, error) {
	if r.sharesSession() {
		if n := r.pool.take(r.sessionTerms()); n != nil {
			return n, nil
		}
	} else if r.pool != nil {
		r.pool.logOut(r.sessionTerms().excludes)
	}
	return Dial(ctx, r.config)
}

// releaseParent follows a job that has succeeded, and reports whether its session can go to the pool.
func (r *run) releaseParent(ctx context.Context, commands *job.Jobs) (reusable bool, err error) {
	if r.pool == nil {
		return false, nil
	}
	reusable, err = commands.ReleaseParent(ctx)
	return reusable && r.sharesSession(), err
}

// returnToPool unlocks. After false the logout must follow, which completes the release even without lock servers.
func (r *run) returnToPool(ctx context.Context, l *Lock) bool {
	n := l.Lockspace().node
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), n.core.Servers.Allow(job.LogoutGrace, 1))
	defer cancel()
	if l.UnlockWait(ctx) != nil {
		return false
	}
	r.pool.put(n, r.sessionTerms())
	return true
}

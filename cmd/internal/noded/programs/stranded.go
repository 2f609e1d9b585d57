package programs

import "slices"

// NeedingStream returns the sessions of the programs in some scopes that can release their locks only by a request. It omits those
// that have finished, and jobs at work: the daemon logs these out by itself.
func (p *Programs) NeedingStream(isAffected func(Scope) bool) (sessions []uint64) {
	for _, r := range p.List() {
		p.mu.Lock()
		session, hasFinished := r.Session, r.LoggedOut || r.due.Load() || len(r.keepers) > 0
		knowsItsGrant := r.History.Run != nil && r.History.Run.Token != 0
		p.mu.Unlock()
		if session == 0 || hasFinished || !isAffected(r.Lockspaces) {
			continue
		}
		hasCommand := len(p.jobs.MayBeStopped(r.LoginID)) > 0
		if isAtWork := r.Job != 0 && (knowsItsGrant || hasCommand) && !p.isBeforeExec(r); !isAtWork {
			sessions = append(sessions, session)
		}
	}
	slices.Sort(sessions)
	return sessions
}

package member

import (
	"slices"

	"lock_gulmd/proto/names"
)

// WatchdogUse says what a login means for the watchdog that the servers know. The numbers stand in the log; all but
// the first need level 2.
type WatchdogUse uint8

// The uses, as in gulm.v1.WatchdogUse.
const (
	// WatchdogRaise keeps the longer timeout. It replaces that of a watchdog that is fed while idle: the process that
	// armed that one may have disarmed it.
	WatchdogRaise WatchdogUse = iota
	// WatchdogKeep changes nothing.
	WatchdogKeep
	// WatchdogAlways replaces the session's watchdog by one that resets the machine whenever the session is lost.
	WatchdogAlways
	// WatchdogFeedIdle replaces it by one that is fed while the node daemon holds nothing.
	WatchdogFeedIdle
	// WatchdogWithdrawn voids the watchdogs of all sessions of the incarnation.
	WatchdogWithdrawn
	// WatchdogPausing does the same for a pause of fencing, and sets Session.Withdrawal. It needs level 4.
	WatchdogPausing
	// WatchdogPaused is WatchdogPausing from a process that already feeds its watchdog without acknowledgements.
	WatchdogPaused
)

// IsForPause reports whether a use withdraws the watchdog for a pause of fencing.
func (u WatchdogUse) IsForPause() bool { return u == WatchdogPausing || u == WatchdogPaused }

func isValidWatchdog(w names.Watchdog) bool { return w.ResetMs >= 0 && w.ResetMs <= MaxWatchdog }

// mayFeedIdle reports whether the session's node daemon has the idle mode or has asked for it. The entry that started that
// mode may be lost.
func (s *Session) mayFeedIdle() bool { return s.FeedsIdle || s.Watchdog.AsksIdle }

// updateWatchdog is noteWatchdog for a session that exists. index is that of the login.
//
// A call that has timed out can still be committed, at any later time. So only a login that names the newest withdrawal
// ends it: its sender has stopped feeding since, and does not start again without another withdrawal.
func (r *Registry) updateWatchdog(s *Session, req *LoginRequest, index uint64) {
	switch {
	case req.WatchdogUse.IsForPause():
		r.noteWatchdog(s, req)
		s.Withdrawal, s.KeepsFeeding = index, req.WatchdogUse == WatchdogPaused
	case s.Withdrawal == 0, req.EndsWithdrawal == s.Withdrawal:
		r.noteWatchdog(s, req)
		s.Withdrawal, s.KeepsFeeding = 0, false
	case req.WatchdogUse == WatchdogWithdrawn: // voiding is safe in any order
		r.noteWatchdog(s, req)
	case req.Watchdog.IsSet(): // an older release may have taken the session over
		s.KeepsFeeding = false
	}
}

// noteWatchdog records what a login says about the watchdog of its session.
func (r *Registry) noteWatchdog(s *Session, req *LoginRequest) {
	switch use := req.WatchdogUse; {
	case use == WatchdogKeep:
	case use == WatchdogWithdrawn, use.IsForPause():
		r.voidWatchdogs(s.Node, func(*Session) bool { return true })
	case use == WatchdogRaise && !s.FeedsIdle:
		s.Watchdog = s.Watchdog.Longer(req.Watchdog)
	default:
		s.Watchdog, s.FeedsIdle = req.Watchdog, use == WatchdogFeedIdle && req.Watchdog.IsSet()
	}
}

// ForgetFeeding is for the end of a pause. A node stops feeding before it renews its watchdog, and the renewal may never arrive.
func (r *Registry) ForgetFeeding() {
	for i := range r.sessions {
		r.sessions[i].KeepsFeeding = false
	}
}

// VoidIdleWatchdog is for a node that may hold something that the servers do not know.
func (r *Registry) VoidIdleWatchdog(node string) {
	r.voidWatchdogs(node, (*Session).mayFeedIdle)
}

func (r *Registry) voidWatchdogs(node string, which func(*Session) bool) {
	for s := range r.SessionsOf(node) {
		if which(s) {
			s.Watchdog, s.FeedsIdle = names.Watchdog{}, false
		}
	}
}

// Guard is what the watchdogs of an incarnation prove together.
type Guard struct {
	// Timeout is the longest one that counts, 0 if the watchdogs prove nothing. Expiry is the longest expiry time that
	// a session was told. Both are milliseconds.
	Timeout, Expiry int64
	// FeedsIdle: the machine is reset only if its node daemon holds something.
	FeedsIdle bool
	// AsksIdle: not FeedsIdle, but it may be so if log entries are lost.
	AsksIdle bool
	// Unguarded is a session that such a node daemon does not see, nil if there is none. Timeout is 0 then. It is for reading
	// only, until the next change.
	Unguarded *Session
	// UnseenOrphans: such a session has ended and left locks to the node. Timeout is 0 then. Only State.Guard knows it.
	UnseenOrphans bool
	// Withdrawn: a session has withdrawn its watchdog for a pause of fencing, and has not renewed it. Timeout is 0 then.
	Withdrawn bool
}

// IsUnseen reports whether a node daemon that feeds its watchdog while idle, now or later, may miss the end of a session.
func (r *Registry) IsUnseen(x *Session) bool {
	return x.Program.Daemon == 0 || r.FirstSession(x.Node, func(s *Session) bool { return s.FeedsIdle && s.Number != x.Program.Daemon }) != nil
}

// GuardOf returns what the watchdogs of the sessions of one incarnation prove.
func GuardOf(sessions []*Session) (g Guard) {
	var longest names.Watchdog
	always, idle := false, map[uint64]bool{}
	for _, s := range sessions {
		longest, g.Expiry = longest.Longer(s.Watchdog), max(g.Expiry, s.Expiry)
		if s.FeedsIdle {
			idle[s.Number] = true
		} else if s.Watchdog.IsSet() {
			always = true
		}
		g.Withdrawn = g.Withdrawn || s.Withdrawal != 0
	}
	if g.Withdrawn { // the promise of another session may be for the same device
		return Guard{Expiry: g.Expiry, Withdrawn: true}
	}
	if longest.Void {
		return Guard{Expiry: g.Expiry}
	}
	g.Timeout = longest.ResetMs
	g.FeedsIdle = len(idle) > 0 && !always
	g.AsksIdle = always && !slices.ContainsFunc(sessions, func(s *Session) bool { return s.Watchdog.IsSet() && !s.mayFeedIdle() })
	for _, s := range sessions {
		if g.FeedsIdle && !s.FeedsIdle && !idle[s.Program.Daemon] {
			g.Timeout, g.Unguarded = 0, s
			break
		}
	}
	return g
}

// Guard returns what the watchdogs of an incarnation prove.
func (r *Registry) Guard(l NodeID) Guard {
	var sessions []*Session
	for s := range r.SessionsOf(l.Node) {
		if s.Incarnation == l.Incarnation {
			sessions = append(sessions, s)
		}
	}
	return GuardOf(sessions)
}

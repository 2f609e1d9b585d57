package state

import (
	"strings"

	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
)

// DaemonProcess is the name under which a node daemon logs in.
const DaemonProcess = "gulm_noded"

// userOf returns for whom a session counts. The daemon names the user of its applications, so none of them can choose it. Whoever has the
// node's key can use the daemon's name, which exempts one session of that node at most.
func userOf(process string, flags member.SessionFlags, p *member.Program) lock.User {
	switch {
	case flags.Has(member.Server):
		return lock.User{Kind: lock.UserServer}
	case p.Daemon == 0 && process == DaemonProcess:
		return lock.User{Kind: lock.UserDaemon}
	case p.Daemon == 0:
		return lock.User{Kind: lock.UserDirect}
	case (p.User == "root" || p.User == "0") && len(p.Lockspaces) == 0: // the root of a container is confined to its lockspace
		return lock.User{Kind: lock.UserRoot, Name: "root"}
	}
	return lock.User{Kind: lock.UserOrdinary, Name: p.User, Lockspaces: strings.Join(p.Lockspaces, ",")}
}

// roomForLogin returns why there may be no new session for a login, given its node as it is now.
func (s *State) roomForLogin(req *member.LoginRequest) reason.Reason {
	if req.Flags.Has(member.Server) {
		return reason.None
	}
	if s.Level() < lock.UserLevel {
		return s.members.CheckRoom(req.Node, s.limits.Sessions)
	}
	// The sessions of an earlier incarnation get this login refused anyway. It must learn that reason, with which it tries again.
	if n, _ := s.members.Node(req.Node); n.State == member.Expired || n.State == member.LoggedIn && n.BootID != req.BootID {
		return reason.None
	}
	return s.locks.RoomForSession(req.Node, userOf(req.Process, req.Flags, &req.Program), req.Process, s.limits.Sessions, &s.members)
}

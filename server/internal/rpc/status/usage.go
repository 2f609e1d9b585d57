package status

import (
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
)

// scarceLimits returns the limits of cluster.ccs of which only the reserve is left, or less.
func scarceLimits(s *state.State) (all []diagnosis.Limit) {
	add := func(setting diagnosis.Kind, limit uint64, isFull bool, usage lock.Usage) {
		l := diagnosis.Limit{Setting: setting, Max: limit, Full: isFull, Leftovers: usage.Leftovers, Lockspace: Printable(usage.Lockspace)}
		for _, u := range usage.Holders {
			x, _ := s.Members().Session(uint64(u.Session))
			l.Users = append(l.Users, diagnosis.LimitUser{
				Node: u.Node, Name: Printable(u.Name), Process: Printable(x.Process), PID: x.Program.PID, Session: x.Number,
				Has: u.Has, SessionHas: u.SessionHas, Direct: x.Program.Daemon == 0, Kernel: u.Kind == lock.UserDaemon, Refused: u.Refused,
			})
		}
		all = append(all, l)
	}
	table, limits := s.Locks(), s.Limits()
	full, pressure := table.Full(), table.Pressure()
	if pressure.Locks {
		add(diagnosis.KindMaxLocks, limits.Locks, full.Locks, table.LockUsage())
	}
	if pressure.Resources {
		add(diagnosis.KindMaxResources, limits.Resources, full.Resources, table.ResourceUsage())
	}
	if limit := limits.Lockspaces; limit > 0 && member.LastQuarter(uint64(table.Counts().Lockspaces), limit) {
		add(diagnosis.KindMaxLockspaces, limit, full.Lockspaces, table.SpaceUsage(s.Members().Share(limit)))
	}
	if limit, used := limits.Sessions, uint64(table.CountedSessions()); limit > 0 && member.LastQuarter(used, limit) {
		add(diagnosis.KindMaxSessions, limit, used >= limit, table.SessionUsage(limit, s.Members()))
	}
	return all
}

package status

import (
	"fmt"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
)

// scarceLimit is a limit of cluster.ccs of which only the reserve is left, or less.
type scarceLimit struct {
	// setting is the kind of wait that is named after it, and refusal the kind for a user who gets none of the reserve.
	setting, refusal diagnosis.Kind
	// unit is what users are measured in.
	unit   string
	limit  uint64
	isFull bool
	lock.Usage
}

func scarceLimits(s *state.State) (all []scarceLimit) {
	table, limits := s.Locks(), s.Limits()
	full, pressure := table.Full(), table.Pressure()
	if pressure.Locks {
		all = append(all, scarceLimit{diagnosis.KindMaxLocks, diagnosis.KindLockReserve, "locks", limits.Locks, full.Locks, table.LockUsage()})
	}
	if pressure.Resources {
		all = append(all, scarceLimit{diagnosis.KindMaxResources, diagnosis.KindLockReserve, "locks", limits.Resources, full.Resources, table.ResourceUsage()})
	}
	if limit := limits.Lockspaces; limit > 0 && member.LastQuarter(uint64(table.Counts().Lockspaces), limit) {
		usage := table.SpaceUsage(s.Members().Share(limit))
		all = append(all, scarceLimit{diagnosis.KindMaxLockspaces, diagnosis.KindNodeShare, "lockspaces", limit, full.Lockspaces, usage})
	}
	if limit, used := limits.Sessions, uint64(table.CountedSessions()); limit > 0 && member.LastQuarter(used, limit) {
		usage := table.SessionUsage(limit, s.Members())
		all = append(all, scarceLimit{diagnosis.KindMaxSessions, diagnosis.KindNodeShare, "sessions", limit, used >= limit, usage})
	}
	return all
}

// reached describes a limit that refuses everybody, or all who would add to what no session holds.
func (l *scarceLimit) reached(s *state.State) []*gulmv1.Wait {
	text := fmt.Sprintf("the limit %s = %d is reached", l.setting, l.limit)
	if !l.isFull {
		if l.Leftovers == 0 {
			return nil
		}
		text += ", apart from its reserve"
	}
	switch {
	case l.Lockspace != "":
		text += fmt.Sprintf("; lockspace %s has %d resources, whose values it keeps", Printable(l.Lockspace), l.Leftovers)
	case l.Leftovers > 0:
		text += fmt.Sprintf("; %d %s belong to no session", l.Leftovers, l.unit)
	case len(l.Holders) > 0:
		text += "; " + l.describe(s, &l.Holders[0])
	}
	return []*gulmv1.Wait{l.setting.Wait(text, 0)}
}

// refusals names the largest user of each node who gets no more of the reserve.
func (l *scarceLimit) refusals(s *state.State) (out []*gulmv1.Wait) {
	for i := range l.Holders {
		if u := &l.Holders[i]; u.Refused && !l.isFull {
			text := fmt.Sprintf("%s; the rest of %s = %d is reserved for those who have less", l.describe(s, u), l.setting, l.limit)
			out = append(out, nodeWait(l.refusal, u.Node, text, 0))
		}
	}
	return out
}

// describe says what a user has, and in which application.
func (l *scarceLimit) describe(s *state.State, u *lock.UserUsage) string {
	x, _ := s.Members().Session(uint64(u.Session))
	who, process := "user "+Printable(u.Name), fmt.Sprintf("%s[%d]", Printable(x.Process), x.Program.PID)
	if x.Program.Daemon == 0 {
		who, process = "direct logins", fmt.Sprintf("%s (session %d)", Printable(x.Process), x.Number)
	}
	if u.Kind == lock.UserDaemon && l.setting != diagnosis.KindMaxSessions {
		return fmt.Sprintf("node %s has %d %s for its file systems", u.Node, u.Has, l.unit)
	}
	return fmt.Sprintf("node %s has %d %s for %s, %d of them for %s", u.Node, u.Has, l.unit, who, u.SessionHas, process)
}

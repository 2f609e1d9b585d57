package diagnosis

import (
	"fmt"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// Limit is a limit of cluster.ccs of which only the reserve is left, or nothing if it is Full.
type Limit struct {
	// Setting is the kind that is named after it.
	Setting Kind
	Max     uint64
	Full    bool
	// Leftovers is what belongs to no session, and Lockspace where that is kept values.
	Leftovers int
	Lockspace string
	// Users has the largest user of each node, the largest first.
	Users []LimitUser
}

// LimitUser is what a user of a node has of a limit, and how much of that its largest session.
type LimitUser struct {
	Node, Name, Process string
	PID                 uint32
	Session             uint64
	Has, SessionHas     int
	// Direct: it stands for the direct logins. Kernel: it is the node daemon. Refused: it gets no more of the reserve.
	Direct, Kernel, Refused bool
}

// limitTerms has what users are measured in, and the kind for a user who is refused.
var limitTerms = map[Kind]struct {
	unit    string
	refusal Kind
}{
	KindMaxLocks: {"locks", KindLockReserve}, KindMaxResources: {"locks", KindLockReserve},
	KindMaxLockspaces: {"lockspaces", KindNodeShare}, KindMaxSessions: {"sessions", KindNodeShare},
}

// LimitWaits returns the records of the limits that are reached, and then those of the users who are refused.
func LimitWaits(limits []Limit) []*gulmv1.Wait {
	var reached, refused []*gulmv1.Wait
	for _, l := range limits {
		if l.Full || l.Leftovers > 0 {
			reached = append(reached, l.Setting.Wait(l.whyReached(), 0))
		}
		for _, u := range l.Users {
			if u.Refused && !l.Full {
				said := fmt.Sprintf("%s; the rest of %s = %d is reserved for those who have less", l.describe(&u), l.Setting, l.Max)
				refused = append(refused, Fact{Kind: limitTerms[l.Setting].refusal, Node: u.Node, Report: said}.Wait())
			}
		}
	}
	return append(reached, refused...)
}

// whyReached describes a limit that refuses everybody, or all who would add to what no session holds.
func (l *Limit) whyReached() string {
	said := fmt.Sprintf("the limit %s = %d is reached", l.Setting, l.Max)
	if !l.Full {
		said += ", apart from its reserve"
	}
	switch {
	case l.Lockspace != "":
		said += fmt.Sprintf("; lockspace %s has %d resources, whose values it keeps", l.Lockspace, l.Leftovers)
	case l.Leftovers > 0:
		said += fmt.Sprintf("; %d %s belong to no session", l.Leftovers, limitTerms[l.Setting].unit)
	case len(l.Users) > 0:
		said += "; " + l.describe(&l.Users[0])
	}
	return said
}

// describe says what a user has, and in which application.
func (l *Limit) describe(u *LimitUser) string {
	has := fmt.Sprintf("node %s has %d %s for ", u.Node, u.Has, limitTerms[l.Setting].unit)
	switch {
	case u.Kernel && l.Setting != KindMaxSessions:
		return has + "its file systems"
	case u.Direct:
		return has + fmt.Sprintf("direct logins, %d of them for %s (session %d)", u.SessionHas, u.Process, u.Session)
	}
	return has + fmt.Sprintf("user %s, %d of them for %s[%d]", u.Name, u.SessionHas, u.Process, u.PID)
}

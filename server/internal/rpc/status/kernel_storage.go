package status

import (
	"slices"
	"strings"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/view"
)

// storageUser is a member of a kernel lockspace, with its last report. The zero values say nothing.
type storageUser struct {
	master.KernelStorage
	node, use string
	journal   int
}

// legsPatience is for how long a member may tell no legs. It does so for one poll while it starts or stops the array.
const legsPatience = 10 * time.Second

// storageUsers returns the members of a kernel lockspace that have not failed.
func storageUsers(t *master.Term, lockspace string, v *view.View) (users []storageUser) {
	for _, x := range v.Members {
		if x.Standing == view.Present {
			report := t.Expiry.LastReport(x.Session)
			journal, _ := names.UnmarkJournal(int(x.Journal) - 1)
			users = append(users, storageUser{report.Storage[lockspace], x.Node, report.Uses[lockspace], journal})
		}
	}
	return users
}

// compareStorage reports the members that lack a journal or a leg which another member uses.
func (m *Model) compareStorage(t *master.Term) (out []*gulmv1.Wait) {
	var lockspaces []string
	var users [][]storageUser
	m.cfg.Machine.View(func(s *state.State) {
		for _, v := range s.Views().All() {
			name := s.Locks().Space(v.Lockspace).Name
			lockspaces, users = append(lockspaces, name), append(users, storageUsers(t, name, &v))
		}
	})
	// Members that differ are compared in pairs, which must not hold up the log.
	for i, name := range lockspaces {
		for _, f := range slices.Concat(unknownJournals(users[i]), differingLegs(users[i])) {
			f.Lockspace = name
			out = append(out, f.Wait())
		}
	}
	return out
}

// unknownLegs returns the nodes that the comparison of an array's legs has to leave out.
func unknownLegs(members []storageUser) (nodes []string) {
	for _, u := range members {
		isUnknown := strings.HasPrefix(u.use, "MD ") && u.LegsWritten == 0
		if isUnknown && len(members) > 1 && u.Until.Sub(u.Since) >= legsPatience {
			nodes = append(nodes, u.node)
		}
	}
	return nodes
}

func unknownJournals(members []storageUser) (out []*diagnosis.Fact) {
	for _, u := range members {
		if u.Journals == 0 {
			continue
		}
		for _, other := range members {
			// A mount that is about to fail for lack of a journal tells a number too.
			isMounted := strings.HasPrefix(other.use, "GFS2 ")
			if isMounted && other.journal >= int(u.Journals) {
				out = append(out, &diagnosis.Fact{Kind: diagnosis.KindJournalUnknown, Node: u.node, Names: []string{other.node}, Count: uint64(other.journal)})
			}
		}
	}
	return out
}

// missingLegs returns the legs from which other members read and to which this one does not write, and for how long that has been so.
// A leg that is being rebuilt is not missed: newer kernels can add it on the other nodes later.
func (u *storageUser) missingLegs(members []storageUser) (legs uint64, age time.Duration) {
	for _, other := range members {
		missing := other.LegsInSync &^ u.LegsWritten
		if missing == 0 {
			continue
		}
		// Only the time counts in which both have reported their legs. A node that has died with its site never reports the loss of that leg.
		both := min(u.Until.Sub(u.Since), u.Until.Sub(other.Since), other.Until.Sub(u.Since), other.Until.Sub(other.Since))
		if both > 0 {
			legs, age = legs|missing, max(age, both)
		}
	}
	return legs, age
}

// differingLegs returns one record for all members that lack the same legs. A problem shows only its first few records, and these must
// not hide the other side of a split.
func differingLegs(members []storageUser) (out []*diagnosis.Fact) {
	byLegs := map[uint64]*diagnosis.Fact{}
	var read uint64
	for _, u := range members {
		read |= u.LegsInSync
	}
	for _, u := range members {
		if u.LegsWritten == 0 || read&^u.LegsWritten == 0 {
			continue
		}
		legs, age := u.missingLegs(members)
		if f := byLegs[legs]; f != nil {
			f.Names, f.Age = append(f.Names, u.node), max(f.Age, age)
		} else if legs != 0 {
			byLegs[legs] = &diagnosis.Fact{Kind: diagnosis.KindLegsDiffer, Device: u.use, Legs: legs, Names: []string{u.node}, Age: age}
			out = append(out, byLegs[legs])
		}
	}
	return out
}

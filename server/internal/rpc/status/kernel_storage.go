package status

import (
	"fmt"
	"math/bits"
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

// compareStorage reports the members that lack a journal or a leg which another member uses.
func (m *Model) compareStorage() (out []*gulmv1.Wait) {
	m.cfg.Machine.View(func(s *state.State) {
		for _, v := range s.Views().All() {
			name := s.Locks().Space(v.Lockspace).Name
			var users []storageUser
			for _, x := range v.Members {
				if x.Standing == view.Present {
					report := m.cfg.Master.LastReport(x.Session)
					journal, _ := names.UnmarkJournal(int(x.Journal) - 1)
					users = append(users, storageUser{report.Storage[name], x.Node, report.Uses[name], journal})
				}
			}
			for _, u := range users {
				for _, w := range slices.Concat(u.unknownJournals(users), u.missingLegs(users)) {
					out = append(out, inLockspace(name, w))
				}
			}
		}
	})
	return out
}

func (u *storageUser) unknownJournals(members []storageUser) (out []*gulmv1.Wait) {
	for _, other := range members {
		// A spectator tells a number too, and so does a mount that is about to fail for lack of a journal.
		isMounted := strings.HasPrefix(other.use, "GFS2 ")
		if u.Journals > 0 && isMounted && other.journal >= int(u.Journals) {
			what := fmt.Sprintf("node %s uses journal %d, which was added after node %s had mounted", other.node, other.journal, u.node)
			out = append(out, nodeWait(diagnosis.KindJournalUnknown, u.node, what, 0))
		}
	}
	return out
}

// missingLegs returns at most one record, the oldest. A leg that is being rebuilt is not missed: newer kernels can add it on the other
// nodes later.
func (u *storageUser) missingLegs(members []storageUser) (out []*gulmv1.Wait) {
	var longest time.Duration
	for _, other := range members {
		missing := other.LegsInSync &^ u.LegsWritten
		if missing == 0 || u.LegsWritten == 0 {
			continue
		}
		// Only the time counts in which both have reported their legs. A node that has died with its site never reports the loss of that leg.
		both := min(u.Until.Sub(u.Since), u.Until.Sub(other.Since), other.Until.Sub(u.Since), other.Until.Sub(other.Since))
		if both > longest {
			what := fmt.Sprintf("node %s does not write to leg %d, from which node %s reads (%s)", u.node, bits.TrailingZeros64(missing), other.node, other.use)
			out, longest = []*gulmv1.Wait{diagnosis.KindLegsDiffer.Wait(what, both)}, both
		}
	}
	return out
}

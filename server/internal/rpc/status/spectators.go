package status

import (
	"slices"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/view"
)

// isSpectator reports whether a member says that it has a spectator mount, which has no journal and replays none.
func isSpectator(t *master.Term, lockspace string, x view.Member) bool {
	_, spectator := names.CutSpectator(t.Expiry.LastReport(x.Session).Uses[lockspace])
	return spectator
}

// markSpectators changes the kind of those recoveries among the waits that no member can complete.
func (m *Model) markSpectators(t *master.Term, waits []*gulmv1.Wait) []*gulmv1.Wait {
	onlySpectators := map[string]bool{}
	m.cfg.Machine.View(func(s *state.State) {
		for _, v := range s.Views().All() {
			name := s.Locks().Space(v.Lockspace).Name
			onlySpectators[name] = v.Phase == view.Ready && len(v.Members) > 0 &&
				!slices.ContainsFunc(v.Members, func(x view.Member) bool { return !isSpectator(t, name, x) })
		}
	})
	for _, w := range waits {
		if w.GetKind() == string(diagnosis.KindNodeRecovery) && onlySpectators[w.GetLockspace()] {
			w.Kind = string(diagnosis.KindOnlySpectators)
		}
	}
	return waits
}

package status

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"lock_gulmd/fence"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
	"lock_gulmd/proto/text"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/view"
)

// Lockspaces returns all lockspaces by name.
func (m *Model) Lockspaces() []*gulmv1.LockspaceInfo {
	t := m.cfg.Master.Current()
	var out []*gulmv1.LockspaceInfo
	m.cfg.Machine.View(func(s *state.State) {
		for sp := range s.Locks().Spaces(0) {
			info := &gulmv1.LockspaceInfo{Lockspace: text.Valid(sp.Name), Policy: gulmv1.Policy(sp.Policy)}
			for _, session := range sp.Members {
				x, _ := s.Members().Session(uint64(session))
				info.Nodes = append(info.Nodes, x.Node)
			}
			if sp.KeepValues {
				kept := uint64(s.Locks().ResourcesIn(sp.Number))
				info.KeptValues = &kept
			}
			slices.Sort(info.Nodes)
			info.Nodes = slices.Compact(info.Nodes)
			if v := s.Views().View(sp.Number); v != nil {
				addView(t, s, info, v)
			}
			out = append(out, info)
		}
	})
	slices.SortFunc(out, func(a, b *gulmv1.LockspaceInfo) int { return strings.Compare(a.GetLockspace(), b.GetLockspace()) })
	return out
}

// viewSpaces returns the lockspaces with views, without the sessions in them.
func (m *Model) viewSpaces(t *master.Term) []*gulmv1.LockspaceInfo {
	var out []*gulmv1.LockspaceInfo
	m.cfg.Machine.View(func(s *state.State) {
		for i := range s.Views().All() {
			v := &s.Views().All()[i]
			sp := s.Locks().Space(v.Lockspace)
			info := &gulmv1.LockspaceInfo{Lockspace: text.Valid(sp.Name), Policy: gulmv1.Policy(sp.Policy)}
			addView(t, s, info, v)
			out = append(out, info)
		}
	})
	return out
}

func addView(t *master.Term, s *state.State, info *gulmv1.LockspaceInfo, v *view.View) {
	info.View = &gulmv1.ViewInfo{
		Number: v.Number, Phase: gulmv1.ViewPhase(v.Phase), AgeMs: max(0, time.Now().UnixMilli()-v.Since),
		Members: MembersToWire(v.Members), Gone: MembersToWire(v.Gone), WaitsFor: viewWaits(s, v),
	}
	if t == nil {
		return // the members report the rest to the master
	}
	for i, x := range v.Members {
		if isSpectator(t, info.GetLockspace(), x) {
			info.View.Members[i].Journal = 0 // with central locks it has told its slot
		}
	}
	info.UsedFor, info.LegsUnknown = usedFor(t, info.GetLockspace(), v), unknownLegs(storageUsers(t, info.GetLockspace(), v))
}

// ofKernels returns the lockspaces of the kernels' DLM, by name.
func ofKernels(spaces []*gulmv1.LockspaceInfo) []*gulmv1.LockspaceInfo {
	out := slices.DeleteFunc(slices.Clone(spaces), func(sp *gulmv1.LockspaceInfo) bool {
		_, isKernel := names.InKernel(sp.GetLockspace())
		return !isKernel
	})
	slices.SortFunc(out, func(a, b *gulmv1.LockspaceInfo) int { return strings.Compare(a.GetLockspace(), b.GetLockspace()) })
	return out
}

// usedFor returns for what the members use a lockspace of the kernel, as the first one says that knows it.
func usedFor(t *master.Term, lockspace string, v *view.View) string {
	for i := range v.Members {
		if use := t.Expiry.LastReport(v.Members[i].Session).Uses[lockspace]; use != "" {
			use, _ = names.CutSpectator(use)
			return use
		}
	}
	return ""
}

// viewWaits says what the present phase of a view waits for, one text each.
func viewWaits(s *state.State, v *view.View) []string {
	if v == nil || v.Phase == view.Ready {
		return nil
	}
	var out []string
	for i := range v.Members {
		m := &v.Members[i]
		switch {
		case !m.Awaited():
		case m.Standing == view.Expired:
			out = append(out, "fence of node "+m.Node+fenceProgress(s, m.Node))
		case v.Phase == view.Stopping:
			out = append(out, "node "+m.Node+", which has not stopped yet")
		case v.Phase == view.Listing:
			out = append(out, "node "+m.Node+", which has not taken the new list of members yet")
		default:
			out = append(out, "node "+m.Node+", which has not recovered yet")
		}
	}
	return out
}

// fenceProgress says how far a pending fence has come: " (fence_ipmilan, round 2)". It is empty before the first attempt.
func fenceProgress(s *state.State, node string) string {
	n, _ := s.Members().Node(node)
	attempts := n.Fence.Attempts
	if len(attempts) == 0 {
		return ""
	}
	last := &attempts[len(attempts)-1]
	if last.Outcome == string(fence.OutcomeOperator) {
		return " (" + manualText(node) + ")"
	}
	return fmt.Sprintf(" (%s, round %d)", last.Agent, n.Fence.Rounds)
}

// waitForMembers names the members for which views wait, one sentence each.
func waitForMembers(spaces []*gulmv1.LockspaceInfo) (out []*gulmv1.Wait) {
	for _, sp := range spaces {
		name := strconv.Quote(sp.GetLockspace())
		if use := sp.GetUsedFor(); use != "" {
			name += " (" + use + ")"
		}
		for _, what := range slices.Concat(sp.GetView().GetWaitsFor(), waitingChanges(sp.GetView())) {
			what = fmt.Sprintf("change of the members of lockspace %s: %s", name, what)
			out = append(out, inLockspace(sp.GetLockspace(), diagnosis.KindMembers.Wait(what, Millis(sp.GetView().GetAgeMs()))))
		}
	}
	return out
}

// waitingChanges names the joins and leaves that wait for a view that is starting, one text each.
func waitingChanges(v *gulmv1.ViewInfo) (out []string) {
	if v.GetPhase() != gulmv1.ViewPhase_VIEW_PHASE_STARTING {
		return nil
	}
	for _, m := range v.GetMembers() {
		switch m.GetStanding() {
		case gulmv1.ViewStanding_VIEW_STANDING_JOINING:
			out = append(out, "node "+m.GetNode()+" joins when all members have recovered")
		case gulmv1.ViewStanding_VIEW_STANDING_LEAVING:
			out = append(out, "node "+m.GetNode()+" leaves when all members have recovered")
		}
	}
	return out
}

package status

import (
	"slices"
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
			out = append(out, fenceProgress(s, m.Node).String())
		case v.Phase == view.Stopping:
			out = append(out, diagnosis.MemberToStop.Of(m.Node))
		case v.Phase == view.Listing:
			out = append(out, diagnosis.MemberToList.Of(m.Node))
		default:
			out = append(out, diagnosis.MemberToRecover.Of(m.Node))
		}
	}
	return out
}

// fenceProgress says how far the pending fence of a member has come.
func fenceProgress(s *state.State, node string) diagnosis.Fact {
	n, _ := s.Members().Node(node)
	if len(n.Fence.Attempts) == 0 {
		return diagnosis.Fact{Cause: diagnosis.MemberToFence, Node: node}
	}
	last := &n.Fence.Attempts[len(n.Fence.Attempts)-1]
	if last.Outcome == string(fence.OutcomeOperator) {
		return diagnosis.Fact{Cause: diagnosis.MemberToSwitchOff, Node: node}
	}
	return diagnosis.Fact{Cause: diagnosis.MemberBeingFenced, Node: node, Device: last.Agent, Count: uint64(n.Fence.Rounds)}
}

package rpc

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/fence"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/kernelname"
	"lock_gulmd/proto/text"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/state"
	"lock_gulmd/server/view"
)

// Lockspaces shows who has joined each lockspace, and their views.
func (e *Edge) Lockspaces(ctx context.Context, req *gulmv1.LockspacesRequest) (*gulmv1.LockspacesReply, error) {
	visible := e.lockspaces()
	if e.leasesOnly(caller(ctx)) {
		visible = slices.DeleteFunc(visible, func(l *gulmv1.LockspaceInfo) bool { return l.GetPolicy() != gulmv1.Policy_POLICY_LEASE })
	}
	list, err := selectLockspace(visible, req.GetLockspace(), "does not exist")
	if err != nil {
		return nil, err
	}
	return &gulmv1.LockspacesReply{Lockspaces: list}, nil
}

// selectLockspace returns the one of all lockspaces that has a name, or all without a name. missing says what
// is wrong if there is none, which is ErrNoLockspace.
func selectLockspace[T interface{ GetLockspace() string }](all []T, name, missing string) ([]T, error) {
	if name == "" {
		return all, nil
	}
	var names []string
	for i, sp := range all {
		names = append(names, sp.GetLockspace())
		if sp.GetLockspace() == name {
			return all[i : i+1], nil
		}
	}
	return nil, gulmerr.New(gulmerr.ErrNoLockspace, "lockspace %q %s%s", clip(name), missing, ccs.DidYouMean(name, names))
}

// lockspaces returns all lockspaces by name.
func (e *Edge) lockspaces() []*gulmv1.LockspaceInfo {
	var out []*gulmv1.LockspaceInfo
	e.cfg.Machine.View(func(s *state.State) {
		for sp := range s.Locks().Spaces(0) {
			info := &gulmv1.LockspaceInfo{Lockspace: text.Valid(sp.Name), Policy: gulmv1.Policy(sp.Policy)}
			for _, session := range sp.Members {
				x, _ := s.Members().Session(uint64(session))
				info.Nodes = append(info.Nodes, x.Node)
			}
			slices.Sort(info.Nodes)
			info.Nodes = slices.Compact(info.Nodes)
			if v := s.Views().View(sp.Number); v != nil {
				e.addView(s, info, v)
			}
			out = append(out, info)
		}
	})
	slices.SortFunc(out, func(a, b *gulmv1.LockspaceInfo) int { return strings.Compare(a.GetLockspace(), b.GetLockspace()) })
	return out
}

// viewSpaces returns the lockspaces with views, without the sessions in them.
func (e *Edge) viewSpaces() []*gulmv1.LockspaceInfo {
	var out []*gulmv1.LockspaceInfo
	e.cfg.Machine.View(func(s *state.State) {
		for i := range s.Views().All() {
			v := &s.Views().All()[i]
			sp := s.Locks().Space(v.Lockspace)
			info := &gulmv1.LockspaceInfo{Lockspace: text.Valid(sp.Name), Policy: gulmv1.Policy(sp.Policy)}
			e.addView(s, info, v)
			out = append(out, info)
		}
	})
	return out
}

func (e *Edge) addView(s *state.State, info *gulmv1.LockspaceInfo, v *view.View) {
	info.View = &gulmv1.ViewInfo{
		Number: v.Number, Phase: gulmv1.ViewPhase(v.Phase), AgeMs: max(0, time.Now().UnixMilli()-v.Since),
		Members: membersToWire(v.Members), Gone: membersToWire(v.Gone), WaitsFor: viewWaits(s, v),
	}
	for i, m := range v.Members {
		if e.isSpectator(info.GetLockspace(), m) {
			info.View.Members[i].Journal = 0 // with central locks it has told its slot
		}
	}
	info.UsedFor = e.usedFor(info.GetLockspace(), v)
}

// ofKernels returns the lockspaces of the kernels' DLM, by name.
func ofKernels(spaces []*gulmv1.LockspaceInfo) []*gulmv1.LockspaceInfo {
	out := slices.DeleteFunc(slices.Clone(spaces), func(sp *gulmv1.LockspaceInfo) bool {
		_, isKernel := kernelname.Kernel(sp.GetLockspace())
		return !isKernel
	})
	slices.SortFunc(out, func(a, b *gulmv1.LockspaceInfo) int { return strings.Compare(a.GetLockspace(), b.GetLockspace()) })
	return out
}

// usedFor returns for what the members use a lockspace of the kernel, as the first one says that knows it.
func (e *Edge) usedFor(lockspace string, v *view.View) string {
	for i := range v.Members {
		if use := e.cfg.Master.LastReport(v.Members[i].Session).Uses[lockspace]; use != "" {
			return strings.TrimPrefix(use, kernelname.SpectatorUse)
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
			out = append(out, inLockspace(sp.GetLockspace(), diagnosis.KindMembers.Wait(what, millis(sp.GetView().GetAgeMs()))))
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

func viewsToWire(in []view.Event) []*gulmv1.ViewEvent {
	var out []*gulmv1.ViewEvent
	for i := range in {
		e := &in[i]
		out = append(out, &gulmv1.ViewEvent{
			Lockspace: e.Lockspace, Number: e.Number, Phase: gulmv1.ViewPhase(e.Phase),
			Members: membersToWire(e.Members), Gone: membersToWire(e.Gone),
		})
	}
	return out
}

func membersToWire(in []view.Member) []*gulmv1.ViewMember {
	var out []*gulmv1.ViewMember
	for i := range in {
		m := &in[i]
		out = append(out, &gulmv1.ViewMember{
			Node: m.Node, Number: m.Number, Incarnation: m.Incarnation, Joined: m.Joined, Journal: m.Journal,
			Standing: gulmv1.ViewStanding(m.Standing), Confirmed: m.Confirmed,
		})
	}
	return out
}

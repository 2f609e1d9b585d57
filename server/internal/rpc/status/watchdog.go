package status

import (
	"slices"

	"lock_gulmd/fence"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// guards returns what the watchdogs of each node prove that has one which is fed while idle.
func guards(s *state.State) map[string]member.Guard {
	all := map[string]member.Guard{}
	for _, x := range s.Members().Sessions() {
		if x.FeedsIdle {
			all[x.Node] = s.Guard(member.NodeID{Node: x.Node, Incarnation: x.Incarnation})
		}
	}
	return all
}

// waitForWatchdogs lists the nodes with a fence method that waits for a watchdog which is fed while the node daemon is
// idle, and proves nothing at present. It adds those of waitForPause and waitForUnpin.
func (m *Model) waitForWatchdogs() (out []*gulmv1.Wait) {
	cluster, missing := m.cfg.Cluster(), m.cfg.Master.MissingServers()
	m.cfg.Machine.View(func(s *state.State) {
		all := guards(s)
		for _, n := range s.Members().Nodes() {
			if w := waitForPause(s, &n, missing); w != nil {
				out = append(out, w)
			}
			if w := waitForUnpin(s, &n, missing); w != nil {
				out = append(out, w)
			}
			g := all[n.Name]
			if !g.FeedsIdle || master.WatchdogProves(s, g) || g.Timeout > 0 && n.State != member.Expired {
				continue
			}
			if plan, _ := cluster.FencePlan(n.Name); slices.ContainsFunc(plan.Methods, fence.Method.UsesWatchdog) {
				out = append(out, whyUnguarded(n.Name, g).Wait())
			}
		}
	})
	return out
}

// waitForPause describes a node whose watchdog does not follow the start or the end of an operator's pause; nil for any other.
// missing names the lock servers that keep pins from being dropped.
func waitForPause(s *state.State, n *member.Node, missing []string) *gulmv1.Wait {
	watchdog := watchdogState(s, n.Name)
	shouldWithdraw := s.Breaker().Paused && s.Breaker().Operator != "" && n.State == member.LoggedIn
	needsNoFence := n.State == member.Expired && !s.NeedsAgents(n.Name)
	switch {
	case watchdog == gulmv1.WatchdogState_WATCHDOG_STATE_NONE, needsNoFence:
	case shouldWithdraw && n.Pin.IsSet() && len(missing) > 0:
		return diagnosis.Fact{Kind: diagnosis.KindWatchdogArmed, Cause: diagnosis.StillPinned, Node: n.Name, Names: missing}.Wait()
	case shouldWithdraw && watchdog != gulmv1.WatchdogState_WATCHDOG_STATE_WITHDRAWN:
		return diagnosis.Fact{Kind: diagnosis.KindWatchdogArmed, Cause: diagnosis.OutOfReach, Node: n.Name}.Wait()
	case !shouldWithdraw && watchdog != gulmv1.WatchdogState_WATCHDOG_STATE_ARMED:
		return diagnosis.Fact{Kind: diagnosis.KindWatchdogWithdrawn, Node: n.Name}.Wait()
	}
	return nil
}

// waitForUnpin describes a node whose processes cannot join a lockspace until its pin is dropped; nil for any other.
func waitForUnpin(s *state.State, n *member.Node, missing []string) *gulmv1.Wait {
	if len(missing) == 0 || !s.IsUncovered(n.Name) || s.Members().FirstSession(n.Name, (*member.Session).IsLiveClient) == nil {
		return nil
	}
	return diagnosis.Fact{Kind: diagnosis.KindWatchdogPinned, Node: n.Name, Time: Millis(names.WatchdogTimeout(n.Pin.Timeout)), Names: missing}.Wait()
}

// whyUnguarded says why a watchdog that is fed while the node daemon is idle proves nothing.
func whyUnguarded(node string, g member.Guard) diagnosis.Fact {
	f := diagnosis.Fact{Kind: diagnosis.KindNodeWatchdog, Node: node}
	switch x := g.Unguarded; {
	case x == nil && g.UnseenOrphans:
		f.Cause = diagnosis.IdleWithOrphans
	case x == nil:
		f.Cause = diagnosis.IdleAfterLogLoss
	case x.Flags.Has(member.Server):
		f.Cause = diagnosis.IdleBesideServer
	default:
		f.Cause, f.Process, f.Count = diagnosis.IdleBesideLogin, Printable(x.Process), x.Number
	}
	return f
}

// addWatchdog adds to a node what resets its machine, and whether anything else can fence it.
func (m *Model) addWatchdog(s *state.State, out *gulmv1.Node) {
	out.Watchdog = watchdogState(s, out.GetName())
	plan, _ := m.cfg.Cluster().RehearsalPlan(out.GetName())
	hasOther := slices.ContainsFunc(plan.Methods, func(method fence.Method) bool { return !method.UsesWatchdog() })
	out.OnlyWatchdog = len(plan.Methods) > 0 && !hasOther
	for _, method := range plan.Prerequisites().Methods {
		for _, step := range method.Steps {
			out.UsesSbd = out.GetUsesSbd() || plan.NeedsAnswer(step.Outlet())
		}
	}
}

// watchdogState returns the state of that watchdog of a node which is most likely to reset the machine.
func watchdogState(s *state.State, node string) gulmv1.WatchdogState {
	has := func(which func(*member.Session) bool) bool { return s.Members().FirstSession(node, which) != nil }
	switch {
	case has(func(x *member.Session) bool { return x.Watchdog.IsArmed() }):
		return gulmv1.WatchdogState_WATCHDOG_STATE_ARMED
	case has(func(x *member.Session) bool { return x.Withdrawal != 0 && !x.KeepsFeeding }):
		return gulmv1.WatchdogState_WATCHDOG_STATE_WITHDRAWING
	case has(func(x *member.Session) bool { return x.KeepsFeeding }):
		return gulmv1.WatchdogState_WATCHDOG_STATE_WITHDRAWN
	}
	return gulmv1.WatchdogState_WATCHDOG_STATE_NONE
}

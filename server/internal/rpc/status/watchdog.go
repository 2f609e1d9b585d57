package status

import (
	"fmt"
	"slices"
	"strings"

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
	cluster, missing := m.cfg.Cluster(), strings.Join(m.cfg.Master.MissingServers(), ", ")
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
				text := fmt.Sprintf("watchdog of node %s proves nothing, since it has watchdog_feed_idle and %s", n.Name, whyUnguarded(g))
				out = append(out, nodeWait(diagnosis.KindNodeWatchdog, n.Name, text, 0))
			}
		}
	})
	return out
}

// waitForPause describes a node whose watchdog does not follow the start or the end of an operator's pause; nil for any other.
// missing names the lock servers that keep pins from being dropped.
func waitForPause(s *state.State, n *member.Node, missing string) *gulmv1.Wait {
	watchdog := watchdogState(s, n.Name)
	shouldWithdraw := s.Breaker().Paused && s.Breaker().Operator != "" && n.State == member.LoggedIn
	needsNoFence := n.State == member.Expired && !s.NeedsAgents(n.Name)
	switch {
	case watchdog == gulmv1.WatchdogState_WATCHDOG_STATE_NONE, needsNoFence:
	case shouldWithdraw && n.Pin.IsSet() && missing != "":
		text := fmt.Sprintf("the watchdog of node %s is still armed, since unpinning it needs every lock server: start or remove %s", n.Name, missing)
		return nodeWait(diagnosis.KindWatchdogArmed, n.Name, text, 0)
	case shouldWithdraw && watchdog != gulmv1.WatchdogState_WATCHDOG_STATE_WITHDRAWN:
		text := fmt.Sprintf("the watchdog of node %s is still armed: the node does not reach the master", n.Name)
		return nodeWait(diagnosis.KindWatchdogArmed, n.Name, text, 0)
	case !shouldWithdraw && watchdog != gulmv1.WatchdogState_WATCHDOG_STATE_ARMED:
		text := fmt.Sprintf("node %s may still feed its watchdog, so waiting for that proves nothing", n.Name)
		return nodeWait(diagnosis.KindWatchdogWithdrawn, n.Name, text, 0)
	}
	return nil
}

// waitForUnpin describes a node whose processes cannot join a lockspace until its pin is dropped; nil for any other.
func waitForUnpin(s *state.State, n *member.Node, missing string) *gulmv1.Wait {
	if missing == "" || !s.IsUncovered(n.Name) || s.Members().FirstSession(n.Name, (*member.Session).IsLiveClient) == nil {
		return nil
	}
	text := fmt.Sprintf("node %s can join no lockspace without a watchdog of at most %v, and unpinning that needs every lock server: start or remove %s",
		n.Name, Millis(names.WatchdogTimeout(n.Pin.Timeout)), missing)
	return nodeWait(diagnosis.KindWatchdogPinned, n.Name, text, 0)
}

// whyUnguarded returns the end of the sentence of waitForWatchdogs.
func whyUnguarded(g member.Guard) string {
	switch x := g.Unguarded; {
	case x == nil && g.UnseenOrphans:
		return "an application that logged in without the node daemon has left locks to the node; adopt or purge them"
	case x == nil:
		return "log entries may be lost"
	case x.Flags.Has(member.Server):
		return "a lock server runs there; unset it"
	default:
		return fmt.Sprintf("%s (session %d) is logged in without the node daemon; unset it", Printable(x.Process), x.Number)
	}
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

package status

import (
	"fmt"
	"slices"

	"lock_gulmd/fence"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/master"
	"lock_gulmd/server/member"
	"lock_gulmd/server/rpc/internal/wire"
	"lock_gulmd/server/state"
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
// idle, and proves nothing at present.
func (m *Model) waitForWatchdogs() (out []*gulmv1.Wait) {
	cluster := m.cfg.Cluster()
	m.cfg.Machine.View(func(s *state.State) {
		all := guards(s)
		for _, n := range s.Members().Nodes() {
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
		return fmt.Sprintf("%s (session %d) is logged in without the node daemon; unset it", wire.Printable(x.Process), x.Number)
	}
}

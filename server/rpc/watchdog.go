package rpc

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"lock_gulmd/fence"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/master"
	"lock_gulmd/server/member"
	"lock_gulmd/server/retained"
	"lock_gulmd/server/state"
)

// watchdogLevel is the level from which the log can hold a member.WatchdogUse.
const watchdogLevel = 2

// watchdogUse returns what a login says about its watchdog, as far as the cluster's level can record it.
func (e *Edge) watchdogUse(req *gulmv1.LoginRequest) member.WatchdogUse {
	if e.cfg.Machine.ClusterLevel() < watchdogLevel {
		return member.WatchdogRaise
	}
	return small[member.WatchdogUse](req.GetWatchdogUse())
}

// hasNoOrphans reports whether no ended process has left locks to the node. It is false for "".
func (e *Edge) hasNoOrphans(node string) (none bool) {
	if node == "" {
		return false
	}
	e.cfg.Machine.View(func(s *state.State) {
		none = !s.Retained().Awaits(node, retained.Adoption|retained.Boot)
	})
	return none
}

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
func (e *Edge) waitForWatchdogs() (out []*gulmv1.Wait) {
	cluster := e.cfg.Cluster()
	e.cfg.Machine.View(func(s *state.State) {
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
		return fmt.Sprintf("%s (session %d) is logged in without the node daemon; unset it", printable(x.Process), x.Number)
	}
}

// watchdogResets returns, as the end of a refusal, which machines would be reset without quorum; "" for none.
func (e *Edge) watchdogResets() string {
	var resets []string
	e.cfg.Machine.View(func(s *state.State) {
		for _, x := range s.Members().Sessions() {
			if x.Watchdog == 0 || x.Watchdog == member.VoidWatchdog || x.Expired {
				continue
			}
			latest := timing.LostSilence(millis(x.Expiry)) + millis(x.Watchdog)
			text := fmt.Sprintf("%s after at most %v", x.Node, latest.Round(time.Second))
			if x.FeedsIdle {
				text += " unless it is idle"
			}
			resets = append(resets, text)
		}
	})
	if len(resets) == 0 {
		return ""
	}
	slices.SortFunc(resets, strings.Compare)
	return "; without quorum their watchdogs RESET these machines: " + list(resets)
}

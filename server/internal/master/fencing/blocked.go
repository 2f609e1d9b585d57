package fencing

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"lock_gulmd/proto/names"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// fenceBlockedPeriod is how often a blocked fence is checked again.
const fenceBlockedPeriod = 500 * time.Millisecond

// switchingLimit is how long an attempt to hand over waits for the agents of other fences.
const switchingLimit = 30 * time.Second

// Reasons of fenceBlocked.
const (
	blockedByRecovery = "the recovered cluster needs a majority of the lock servers first"
	blockedByPause    = "automatic fencing is paused"
	blockedByReturn   = "the lock server is back and held no locks"
	blockedByBoot     = "the machine has booted again and is about to log in"
	blockedByStart    = "the cluster has just started, the machine has time to come back"
	blockedByOn       = "an earlier power-on may still take effect"
	blockedByHandover = "this server is about to hand over, since its own machine is to be fenced"
	blockedByQuorum   = names.NoQuorum
)

// fenceBlocked returns why the fence of an incarnation must not begin at the moment, ""
// if it may. The machine of a server that the quorum needs is not fenced: the agent
// would be stopped with this term, perhaps between off and on, and no master could
// commit that it succeeded.
func (f *Fencing) fenceBlocked(l member.NodeID) string {
	incomplete, paused, awaited, returns := false, false, false, false
	var away []string
	var onSettles int64
	f.View(func(s *state.State) {
		n, _ := s.Members().Node(l.Node)
		incomplete = f.losses.IsIncomplete(s)
		paused = s.Breaker().Paused && n.Fence.Operator == ""
		awaited = f.arrivals.Awaited(s)[l.Node]
		returns = s.ReturnEndsFence(l.Node)
		away = tenure.ServersAway(s)
		onSettles = n.Ledger.PowerOn.Settles()
	})
	expected := f.returns.expected(l, f.Follows(l.Node)) // also while it waits for another reason, to see it come back
	switch {
	case incomplete:
		return blockedByRecovery
	case paused:
		return blockedByPause
	case awaited:
		return blockedByStart
	case returns && f.Follows(l.Node):
		return blockedByReturn // it is about to enter, which ends the fence
	case f.arrivals.HasRebooted(l), expected:
		return blockedByBoot
	case f.isAboutToHandOver() && !f.owesRound(l): // which would interrupt the agent, and so keep its machine off for the settle time
		return blockedByHandover
	case f.Clock() < onSettles:
		return blockedByOn
	case !tenure.QuorumWithout(f.Servers(), l.Node, away, tenure.ContactLimit):
		return blockedByQuorum
	}
	return ""
}

// waitUntilFenceable waits until the fence of an incarnation may begin, and returns
// false if ctx ends before. It waits while fenceBlocked has a reason, and until ctx ends
// if agents have nothing to do for the node, or if it is this server's own machine:
// another master has to fence that.
func (f *Fencing) waitUntilFenceable(ctx context.Context, log *slog.Logger, l member.NodeID) bool {
	if !f.needsAgents(l) {
		f.waitWithoutAgents(ctx, log, l)
	}
	if ctx.Err() != nil {
		return false
	}
	if l.Node == f.Server {
		f.handOver(ctx, log, l)
		return false
	}

	logged := ""
	for ctx.Err() == nil {
		why := f.fenceBlocked(l)
		if why == "" {
			return true
		}
		if why != logged {
			logged = why
			log.Warn("fence waits", "reason", why)
		}
		f.closeInheritedAttempt(ctx, l)
		timing.Sleep(ctx, fenceBlockedPeriod)
	}
	return false
}

// closeInheritedAttempt ends the open attempt of an earlier master once that can no longer take effect. A new round would end it too, so
// this is needed only while the fence is blocked. Until then the machine counts for no quorum, which can block all other fences.
func (f *Fencing) closeInheritedAttempt(ctx context.Context, l member.NodeID) {
	n, _ := f.Node(l.Node)
	last := len(n.Fence.Attempts) - 1
	if last < 0 || !n.Fence.Attempts[last].Open {
		return
	}
	n.Fence.Cut = true // its agent may still run
	if wait, _ := f.devices.SettleTime(&n); time.Since(f.Began) <= wait {
		return
	}
	a := n.Fence.Attempts[last]
	a.Late, a.Outcome = true, member.OutcomeCut
	_, _ = f.Do(ctx, state.FenceAttempted{Term: f.Number, NodeID: l, Attempt: a}) // the next call tries again
}

// needsAgents reports whether a node is expired and to be fenced by agents. The answer changes
// only if the node returns and is expired again.
func (f *Fencing) needsAgents(l member.NodeID) (needs bool) {
	f.View(func(s *state.State) {
		n, _ := s.Members().Node(l.Node)
		needs = n.State == member.Expired && s.NeedsAgents(l.Node)
	})
	return needs
}

// waitWithoutAgents logs what a node waits for that is not fenced by agents, and waits
// until ctx ends or it needs them.
func (f *Fencing) waitWithoutAgents(ctx context.Context, log *slog.Logger, l member.NodeID) {
	leasesOnly := false
	f.View(func(s *state.State) { leasesOnly = s.Unfenced(l.Node) })
	if leasesOnly {
		log.Warn("node is not fenced by agents: its locks stay retained until its lease ends")
	} else {
		log.Warn("node is not fenced by agents: its locks stay retained until an operator acknowledges with gulm_tool ack <node>")
	}
	for timing.Sleep(ctx, fenceBlockedPeriod) {
		if f.needsAgents(l) {
			return
		}
	}
}

// handOver gives the mastership away, so that another server fences this one's machine:
// an agent started here would end this server before its success is committed. It tries
// until ctx ends, which a successful transfer brings about. A server whose machine is to be fenced,
// too, does not get it: it would hand over again, and none would ever be fenced.
func (f *Fencing) handOver(ctx context.Context, log *slog.Logger, l member.NodeID) {
	defer f.handoverFailed.Store(false)
	for f.owesRounds() {
		if !timing.Sleep(ctx, fenceBlockedPeriod) {
			return
		}
	}
	for round := 0; ctx.Err() == nil; round++ {
		if !f.outwaitSwitching(ctx) {
			return
		}
		hadSuccessor := f.hasSuccessor()
		err := f.Transfer(ctx, f.expiredNodes()...)
		f.handoverFailed.Store(hadSuccessor && err != nil)
		if err == nil {
			log.Warn("this server's own machine is to be fenced, the mastership is handed over")
		} else if ctx.Err() == nil {
			log.Error("this server's own machine is to be fenced and no other server can take over: restart it, or run gulm_tool ack <node>",
				"err", err)
		}
		f.closeInheritedAttempt(ctx, l)
		for due := time.Now().Add(f.fencePause(round)); time.Now().Before(due) && (hadSuccessor || !f.hasSuccessor()); {
			if !timing.Sleep(ctx, min(time.Until(due), fenceBlockedPeriod)) {
				return
			}
		}
	}
}

// outwaitSwitching waits until no fence of this master is switching a machine, or for switchingLimit, and returns false if ctx ends
// before. An agent that is interrupted may still take effect, which keeps its machine off for the settle time.
func (f *Fencing) outwaitSwitching(ctx context.Context) bool {
	for end := time.Now().Add(switchingLimit); f.switching.Load() > 0 && time.Now().Before(end); {
		if !timing.Sleep(ctx, fenceBlockedPeriod) {
			return false
		}
	}
	return true
}

// isAboutToHandOver reports whether handOver is going to try a successor. That ends with its attempt.
func (f *Fencing) isAboutToHandOver() bool {
	return f.needsAgents(member.NodeID{Node: f.Server}) && !f.handoverFailed.Load() && f.hasSuccessor()
}

// hasSuccessor reports whether another voter is up to date, and is not to be fenced.
func (f *Fencing) hasSuccessor() bool {
	expired := f.expiredNodes()
	return slices.ContainsFunc(f.Servers().Peers, func(p replica.PeerStatus) bool {
		return p.Voter && !p.MustCatchUp() && !slices.Contains(expired, p.Name) && f.Follows(p.Name)
	})
}

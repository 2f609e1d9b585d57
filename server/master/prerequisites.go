package master

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"lock_gulmd/fence"
	"lock_gulmd/server/member"
	"lock_gulmd/server/state"
)

const (
	// prerequisiteCheck is how often the ledger is compared with what SBD and the watchdog need of a node.
	prerequisiteCheck = 2 * time.Second
	// answersLevel is the level of the cluster from which the ledger has the answers of sbd.
	answersLevel = 2
)

// sbdAnswers has the incarnation in which a node's sbd has answered in this term, by sbdSlot. It stands in
// for the ledger below answersLevel.
type sbdAnswers struct{ sync.Map }

type sbdSlot struct{ node, device, print string }

// watchPrerequisites tests SBD and the watchdog of a node right after its login, and again whenever the ledger
// is out of date. It ignores fence_rehearsal_interval, because SBD does not count without an answer.
func (t *term) watchPrerequisites(ctx context.Context, l member.NodeID) {
	retry := fence.Backoff{First: prerequisiteCheck}
	for round := 1; ctx.Err() == nil; {
		plan, _ := t.m.cfg.Cluster().FencePlan(l.Node)
		plan = plan.Prerequisites()
		switch {
		case len(plan.Methods) == 0:
			sleep(ctx, firstRehearsal) // the configuration may change
		case t.prerequisitesKnown(l, plan):
			round = 1
			sleep(ctx, prerequisiteCheck)
		default:
			_, _ = t.rehearsePlan(ctx, l, plan) // errors are logged there
			round++
			sleep(ctx, retry.Pause(round))
		}
	}
}

// prerequisitesKnown reports whether the node's sbd has answered for each SBD step of a plan, and the ledger
// agrees with the node's watchdog for each other step.
func (t *term) prerequisitesKnown(l member.NodeID, plan fence.Plan) bool {
	known := true
	t.m.cfg.Machine.View(func(s *state.State) {
		n, _ := s.Members().Node(l.Node)
		for _, m := range plan.Methods {
			for _, step := range m.Steps {
				o := step.Outlet()
				if plan.NeedsAnswer(o) {
					known = known && t.m.SBDAnswered(&n, o)
					continue
				}
				timeout, _ := s.Members().Watchdog(l)
				last := fence.Power(lastAnswer(&n, o).Power)
				known = known && last != "" && last != fence.PowerUntested && (last == fence.PowerNone) == (timeout == 0)
			}
		}
	})
	return known
}

// lastAnswer returns what the ledger has of an outlet, the zero value if nothing.
func lastAnswer(n *member.Node, o fence.Outlet) member.Outlet {
	i := slices.IndexFunc(n.Ledger.Outlets, func(known member.Outlet) bool { return known.Device == o.Device && known.Print == o.Print })
	if i < 0 {
		return member.Outlet{}
	}
	return n.Ledger.Outlets[i]
}

func (t *term) answeredInTerm(l member.NodeID, o fence.Outlet) bool {
	incarnation, _ := t.sbdAnswers.Load(sbdSlot{l.Node, o.Device, o.Print})
	return incarnation == l.Incarnation
}

// SBDAnswered reports whether the node's sbd has answered for an outlet in the node's present incarnation.
// It may be called in a View.
func (m *Master) SBDAnswered(n *member.Node, o fence.Outlet) bool {
	if m.cfg.Machine.ClusterLevel() >= answersLevel {
		return n.Incarnation != 0 && lastAnswer(n, o).Answered == n.Incarnation
	}
	t := m.serving.Load()
	return t != nil && t.answeredInTerm(member.NodeID{Node: n.Name, Incarnation: n.Incarnation}, o)
}

// noteAnswer returns a sighting of an incarnation in the ledger's form, and keeps the answer of its sbd. A failed
// test withdraws that only if the node is live: one that has just failed cannot answer, and has to be fenced.
func (t *term) noteAnswer(l member.NodeID, x fence.Sighting, live bool) member.Outlet {
	o := outletOf(x)
	slot := sbdSlot{l.Node, o.Device, o.Print}
	switch {
	case x.Answered:
		t.sbdAnswers.Store(slot, l.Incarnation)
		if t.m.cfg.Machine.ClusterLevel() >= answersLevel {
			o.Answered = l.Incarnation
		}
	case live && x.Power == fence.PowerNone:
		t.sbdAnswers.Delete(slot)
	}
	return o
}

// pingsEnd returns when the last ping of a former master has ended: its permit was taken before this server was elected.
func (t *term) pingsEnd() time.Time { return t.began.Add(startLimit + fence.PingTime) }

// mayPing returns the permit for a ping of an incarnation, as long as this server is the master and the node is in the given state.
func (t *term) mayPing(l member.NodeID, want member.State) func(context.Context) (fence.Permit, error) {
	return func(ctx context.Context) (fence.Permit, error) {
		permit := fence.PermitFor(startLimit)
		if err := t.m.cfg.Replica.VerifyLeader(ctx); err != nil {
			return permit, translate(err)
		}
		if n, _ := t.m.node(l.Node); n.Incarnation != l.Incarnation || n.State != want {
			return permit, errors.New("the node is " + n.State.String())
		}
		return permit, nil
	}
}

// recordAnswer is recordSighting for a sighting that may have an answer of the incarnation's sbd.
func (t *term) recordAnswer(ctx context.Context, log *slog.Logger, l member.NodeID, x fence.Sighting) {
	if !x.Answered {
		t.recordSighting(ctx, log, x)
		return
	}
	_, err := t.do(ctx, state.FenceSeen{Term: t.number, Node: l.Node, Outlets: []member.Outlet{t.noteAnswer(l, x, false)}})
	if err != nil && ctx.Err() == nil {
		log.Warn("answer of a fence device is not in the ledger", "device", x.Outlet.Device, "err", err)
	}
}

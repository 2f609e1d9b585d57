package fencing

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"lock_gulmd/fence"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// prerequisiteCheck is how often the ledger is compared with what SBD and the watchdog need of a node.
const prerequisiteCheck = 2 * time.Second

// watchPrerequisites tests SBD and the watchdog of a node right after its login, and again whenever the ledger
// is out of date. It ignores fence_rehearsal_interval, because SBD does not count without an answer.
func (f *Fencing) watchPrerequisites(ctx context.Context, l member.NodeID) {
	retry := fence.Backoff{First: prerequisiteCheck}
	for round, began := 1, time.Now(); ctx.Err() == nil; {
		plan, _ := f.Cluster().RehearsalPlan(l.Node)
		plan = plan.Prerequisites()
		switch {
		case time.Since(began) < prerequisiteCheck && f.lacksWatchdog(l, plan): // a node daemon arms it after its login
			timing.Sleep(ctx, f.LookPeriod())
		case len(plan.Methods) == 0:
			timing.Sleep(ctx, firstRehearsal) // the configuration may change
		case f.prerequisitesKnown(l, plan):
			round = 1
			timing.Sleep(ctx, prerequisiteCheck)
		default:
			f.rehearsePlan(ctx, l, plan)
			round++
			timing.Sleep(ctx, retry.Pause(round))
		}
	}
}

// lacksWatchdog reports whether a plan relies on a watchdog that the incarnation has not reported.
func (f *Fencing) lacksWatchdog(l member.NodeID, plan fence.Plan) (lacks bool) {
	f.View(func(s *state.State) { lacks = s.Guard(l).Timeout == 0 })
	return lacks && slices.ContainsFunc(plan.Methods, fence.Method.UsesWatchdog)
}

// prerequisitesKnown reports whether the node's sbd has answered for each SBD step of a plan, and the ledger
// agrees with the node's watchdog for each other step.
func (f *Fencing) prerequisitesKnown(l member.NodeID, plan fence.Plan) bool {
	known := true
	f.View(func(s *state.State) {
		n, _ := s.Members().Node(l.Node)
		for _, m := range plan.Methods {
			for _, step := range m.Steps {
				o := step.Outlet()
				if plan.NeedsAnswer(o) {
					known = known && SBDAnswered(s, &n, o)
					continue
				}
				if s.Guard(l).Withdrawn {
					continue // for a pause, which the status reports by itself
				}
				timeout := s.Guard(l).Timeout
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

// sbdSession returns the session to which an answer of an incarnation's sbd belongs, 0 if there is none: the oldest
// that can hold locks, since sbd is free to stop before and after it, or else that of its lock server.
func sbdSession(s *state.State, l member.NodeID) (number uint64) {
	for x := range s.Members().SessionsOf(l.Node) { // oldest first
		if x.Incarnation != l.Incarnation {
			continue
		}
		if number = x.Number; !x.Flags.Has(member.Server) {
			break
		}
	}
	return number
}

// SBDAnswered reports whether the node's sbd has answered for an outlet, and cannot have stopped cleanly since.
func SBDAnswered(s *state.State, n *member.Node, o fence.Outlet) bool {
	if n.State != member.LoggedIn && n.State != member.Expired {
		return false
	}
	session := sbdSession(s, member.NodeID{Node: n.Name, Incarnation: n.Incarnation})
	return session != 0 && n.Ledger.SBDSession(o.Device, o.Print) == session
}

// withdrawals returns the records for each sbd that has failed a test. Only a live node loses its answer: one that has
// just failed cannot answer, and has to be fenced.
func withdrawals(plan fence.Plan, answers []*Rehearsal) (records []member.Outlet) {
	for _, x := range answers {
		if x.Live && !x.Answered && x.Power == fence.PowerNone && plan.NeedsAnswer(x.Outlet) {
			records = append(records, member.SBDOutlet(x.Outlet.Device, x.Outlet.Print, 0, x.Start.UnixMilli()))
		}
	}
	return records
}

// pingsEnd returns when the last ping of a former master has ended: its permit was taken before this server was elected.
func (f *Fencing) pingsEnd() time.Time { return f.Began.Add(startLimit + fence.PingTime) }

// outwaitPings delays a fence_command that may use SBD until the pings of this and any former master have ended: it knows
// nothing of them, and cannot cancel them. It reports false if ctx ended.
func (f *Fencing) outwaitPings(ctx context.Context, node string) bool {
	cluster := f.Cluster()
	if plan, _ := cluster.RehearsalPlan(node); cluster.Lock.FenceCommand == "" || len(plan.Prerequisites().Methods) == 0 {
		return true
	}
	wait := time.Until(f.pingsEnd())
	last, _ := f.pinged.Load(node)
	if at, ok := last.(time.Time); ok {
		wait = time.Until(at.Add(startLimit + fence.PingTime))
	}
	return timing.Sleep(ctx, wait)
}

// mayPing returns the permit for a ping of an incarnation, as long as this server is the master and the node is in the given state.
func (f *Fencing) mayPing(l member.NodeID, want member.State) func(context.Context) (fence.Permit, error) {
	return func(ctx context.Context) (fence.Permit, error) {
		permit := fence.PermitFor(startLimit)
		if err := f.Verify(ctx); err != nil {
			return permit, err
		}
		f.pinged.Store(l.Node, time.Now()) // before the state is read: a fence reads it after the node has expired
		if n, _ := f.Node(l.Node); n.Incarnation != l.Incarnation || n.State != want {
			return permit, errors.New("the node is " + n.State.String())
		}
		return permit, nil
	}
}

// recordAnswer is recordSighting for a sighting that may have an answer of the node's sbd. session is what sbdSession
// returned before the ping.
func (f *Fencing) recordAnswer(ctx context.Context, log *slog.Logger, session uint64, x fence.Sighting) {
	if !x.Answered {
		f.recordSighting(ctx, log, x)
		return
	}
	answer := member.SBDOutlet(x.Outlet.Device, x.Outlet.Print, session, x.Start.UnixMilli())
	_, err := f.Do(ctx, state.FenceSeen{Term: f.Number, Node: x.Node, Outlets: []member.Outlet{outletOf(x), answer}})
	if err != nil && ctx.Err() == nil {
		log.Warn("answer of a fence device is not in the ledger", "device", x.Outlet.Device, "err", err)
	}
}

package status

import (
	"time"

	"lock_gulmd/fence"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// Ledgers returns the fence ledger of a node, or those of all for "". A node that has never logged in has none.
func (m *Model) Ledgers(node string) (out []*gulmv1.FenceLedger) {
	t := m.cfg.Master.Current()
	m.cfg.Machine.View(func(s *state.State) {
		timeLeft := func(*member.Node) (time.Duration, bool) { return 0, false }
		if t != nil {
			timeLeft = t.AwaitedIn(s)
		}
		for _, n := range s.Members().Nodes() {
			if node == "" || node == n.Name {
				out = append(out, m.ledgerToWire(t, s, &n, timeLeft))
			}
		}
	})
	return out
}

// ledgerToWire returns the fence ledger of a node, and what its fence waits for.
func (m *Model) ledgerToWire(t *master.Term, s *state.State, n *member.Node, timeLeft func(*member.Node) (time.Duration, bool)) *gulmv1.FenceLedger {
	l := &n.Ledger
	out := &gulmv1.FenceLedger{Node: n.Name, State: gulmv1.NodeState(n.State), Held: l.Held, HeldForMs: -1}
	if n.Fence.State != member.FenceNone {
		out.Fence = fenceToWire(n)
	}

	for i := range l.Past {
		out.Past = append(out.Past, fenceToWire(&member.Node{Name: n.Name, Fence: l.Past[i]}))
	}
	used := m.outletsOf(n.Name)
	plan, _ := m.cfg.Cluster().RehearsalPlan(n.Name)
	for i := range l.Outlets {
		if o := &l.Outlets[i]; used[outletKey{o.Device, o.Print}] {
			x := outletToWire(o)
			if id := (fence.Outlet{Device: o.Device, Plug: o.Plug, Print: o.Print}); plan.NeedsAnswer(id) {
				x.Trusted = master.SBDAnswered(s, n, id) && m.cfg.Master.Judge(plan, n).VoidAt(id) == ""
			}
			out.Outlets = append(out.Outlets, x)
		}
	}
	for _, manual := range l.Manual {
		x := &gulmv1.ManualFence{Operator: manual.Operator, StampMs: manual.Stamp, Incarnation: manual.Incarnation, Fenced: manual.Fenced, By: manual.By}
		for _, a := range manual.Attempts {
			x.Attempts = append(x.Attempts, AttemptToWire(a))
		}
		out.Manual = append(out.Manual, x)
	}

	held, blocked := m.cfg.Master.LoginBlockedFor(s, n)
	if blocked {
		out.HeldForMs = held.Milliseconds()
	}
	if n.State == member.Expired {
		out.AgeMs = max(0, time.Now().UnixMilli()-n.Fence.Wanted)
		out.WaitsFor = diagnosis.PendingFence{
			Fence: fenceToWire(n), Paused: s.Breaker().Paused, NeededForQuorum: m.needed(t, n.Name, master.ServersAway(s)), RebootProves: rebootProves(t, s, n.Name),
		}.WaitsFor()
	}
	if n.State == member.Fenced && l.Held {
		out.WaitsFor = diagnosis.Fact{Kind: diagnosis.KindLoginDelayed, Node: n.Name, Time: held}.String()
	}
	if s.NeedsOperator(n.Name) && (n.State != member.Expired || !s.NeedsAgents(n.Name)) {
		out.WaitsFor = diagnosis.AwaitsOperator.Of(n.Name)
	}
	if left, awaited := timeLeft(n); awaited {
		out.WaitsFor = notReturned(s, n.Name, left).String()
	}
	if text := waitsForLease(t, s, n); text != "" {
		out.WaitsFor, out.AwaitsLease = text, true
	}
	return out
}

// outletKey tells the outlets of a node apart.
type outletKey struct{ device, print string }

// outletsOf returns the outlets that the configuration has for a node. The ledger also has those of
// earlier configurations, whose alarms mean nothing any more.
func (m *Model) outletsOf(node string) map[outletKey]bool {
	used := map[outletKey]bool{}
	plan, _ := m.cfg.Cluster().RehearsalPlan(node)
	for _, method := range plan.Methods {
		for _, s := range method.Steps {
			o := s.Outlet()
			used[outletKey{o.Device, o.Print}] = true
		}
	}
	return used
}

// faultyFences returns the logged-in nodes of which a fence device did not answer, or said off although
// the node was alive. Those of other nodes are not asked, so their reports may be old.
func (m *Model) faultyFences(s *state.State) (nodes []string) {
	for _, n := range s.Members().Nodes() {
		if n.State != member.LoggedIn {
			continue
		}
		var used map[outletKey]bool
		for _, o := range n.Ledger.Outlets {
			if !o.Wrong && o.Power != string(fence.PowerNone) {
				continue
			}
			if used == nil {
				used = m.outletsOf(n.Name)
			}
			if used[outletKey{o.Device, o.Print}] {
				nodes = append(nodes, n.Name)
				break
			}
		}
	}
	return nodes
}

func outletToWire(o *member.Outlet) *gulmv1.FenceOutlet {
	return &gulmv1.FenceOutlet{
		Device: o.Device, Plug: o.Plug, Power: o.Power, StampMs: o.Stamp, Trusted: o.On, Wrong: o.Wrong, Reason: o.Reason,
	}
}

// RecentFences returns the fences that ended after a moment or have not ended, by the node, in unix milliseconds.
func (m *Model) RecentFences(after int64) (all []*gulmv1.Fence) {
	add := func(n *member.Node, f *member.Fence) {
		if f.State != member.FenceNone && (f.Settled == 0 || f.Settled > after) {
			all = append(all, fenceToWire(&member.Node{Name: n.Name, Fence: *f}))
		}
	}
	m.cfg.Machine.View(func(s *state.State) {
		for i := range s.Members().Nodes() {
			n := &s.Members().Nodes()[i]
			for k := range n.Ledger.Past {
				add(n, &n.Ledger.Past[k])
			}
			add(n, &n.Fence)
		}
	})
	return all
}

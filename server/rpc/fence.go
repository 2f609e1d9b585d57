package rpc

import (
	"context"
	"fmt"
	"time"

	"lock_gulmd/fence"
	"lock_gulmd/proto/escape"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/master"
	"lock_gulmd/server/member"
	"lock_gulmd/server/retained"
	"lock_gulmd/server/state"
)

// Fences returns the fence ledger.
func (e *Edge) Fences(_ context.Context, req *gulmv1.FencesRequest) (*gulmv1.FencesReply, error) {
	reply := &gulmv1.FencesReply{}
	e.cfg.Machine.View(func(s *state.State) {
		timeLeft := e.cfg.Master.AwaitedIn(s)
		for _, n := range s.Members().Nodes() {
			if req.GetNode() == "" || req.GetNode() == n.Name {
				reply.Nodes = append(reply.Nodes, e.ledgerToWire(s, &n, timeLeft))
			}
		}
	})
	if req.GetNode() == "" || len(reply.GetNodes()) > 0 {
		return reply, nil
	}

	// A node that has never logged in has an empty ledger.
	if err := e.checkNode(req.GetNode()); err != nil {
		return nil, err
	}
	reply.Nodes = []*gulmv1.FenceLedger{{Node: req.GetNode()}}
	return reply, nil
}

// ledgerToWire returns the fence ledger of a node, and what its fence waits for.
func (e *Edge) ledgerToWire(s *state.State, n *member.Node, timeLeft func(*member.Node) (time.Duration, bool)) *gulmv1.FenceLedger {
	l := &n.Ledger
	out := &gulmv1.FenceLedger{Node: n.Name, State: gulmv1.NodeState(n.State), Held: l.Held, HeldForMs: -1}
	if n.Fence.State != member.FenceNone {
		out.Fence = fenceToWire(n)
	}

	for i := range l.Past {
		out.Past = append(out.Past, fenceToWire(&member.Node{Name: n.Name, Fence: l.Past[i]}))
	}
	used := e.outletsOf(n.Name)
	plan, _ := e.cfg.Cluster().RehearsalPlan(n.Name)
	for i := range l.Outlets {
		if o := &l.Outlets[i]; used[outletKey{o.Device, o.Print}] {
			x := outletToWire(o)
			if id := (fence.Outlet{Device: o.Device, Plug: o.Plug, Print: o.Print}); plan.NeedsAnswer(id) {
				x.Trusted = master.SBDAnswered(s, n, id)
			}
			out.Outlets = append(out.Outlets, x)
		}
	}
	for _, m := range l.Manual {
		x := &gulmv1.ManualFence{Operator: m.Operator, StampMs: m.Stamp, Incarnation: m.Incarnation, Fenced: m.Fenced, By: m.By}
		for _, a := range m.Attempts {
			x.Attempts = append(x.Attempts, attemptToWire(a))
		}
		out.Manual = append(out.Manual, x)
	}

	held, blocked := e.cfg.Master.LoginBlockedFor(s, n)
	if blocked {
		out.HeldForMs = held.Milliseconds()
	}
	if n.State == member.Expired {
		out.AgeMs = max(0, time.Now().UnixMilli()-n.Fence.Wanted)
	}

	out.WaitsFor = waitsFor(n, s.Breaker().Paused, e.needed(n.Name, master.ServersAway(s)), held, e.orReboot(s, n.Name))
	if s.NeedsOperator(n.Name) && (n.State != member.Expired || !s.NeedsAgents(n.Name)) {
		out.WaitsFor = blockedText(n.Name, retained.Operator)
	}
	if left, awaited := timeLeft(n); awaited {
		out.WaitsFor = awaitedText(n.Name, left)
	}
	if text := e.waitsForLease(s, n); text != "" {
		out.WaitsFor = text
	}
	return out
}

// outletKey tells the outlets of a node apart.
type outletKey struct{ device, print string }

// outletsOf returns the outlets that the configuration has for a node. The ledger also has those of
// earlier configurations, whose alarms mean nothing any more.
func (e *Edge) outletsOf(node string) map[outletKey]bool {
	used := map[outletKey]bool{}
	plan, _ := e.cfg.Cluster().RehearsalPlan(node)
	for _, m := range plan.Methods {
		for _, s := range m.Steps {
			o := s.Outlet()
			used[outletKey{o.Device, o.Print}] = true
		}
	}
	return used
}

// faultyFences returns the logged-in nodes of which a fence device did not answer, or said off although
// the node was alive. Those of other nodes are not asked, so their reports may be old.
func (e *Edge) faultyFences(s *state.State) (nodes []string) {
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
				used = e.outletsOf(n.Name)
			}
			if used[outletKey{o.Device, o.Print}] {
				nodes = append(nodes, n.Name)
				break
			}
		}
	}
	return nodes
}

// manualText says what a fence waits for whose last method is an operator.
func manualText(node string) string {
	return "an operator: switch the machine off, then gulm_tool ack " + escape.Operands(node)
}

// waitsFor returns what a pending fence or a blocked login waits for, "" if there is none.
func waitsFor(n *member.Node, paused, needed bool, held time.Duration, orReboot string) string {
	switch {
	case n.State == member.Fenced && n.Ledger.Held:
		return fmt.Sprintf("settle time: an abandoned fence attempt may still cut the node off; it may log in after about %v and a check of its devices",
			held.Round(time.Second))
	case n.State != member.Expired:
		return ""
	case paused && n.Fence.Operator == "":
		return "automatic fencing is paused: gulm_tool fence resume"
	case needed:
		return neededText + orReboot + "; or gulm_tool ack " + escape.Operands(n.Name)
	case len(n.Fence.Attempts) == 0:
		return "the first attempt"
	}

	a := n.Fence.Attempts[len(n.Fence.Attempts)-1]
	if a.Open {
		return fmt.Sprintf("%s/%s %s, which runs", a.Method, a.Device, a.Agent)
	}
	if a.Outcome == string(fence.OutcomeOperator) {
		return manualText(n.Name) + orReboot
	}
	return fmt.Sprintf("the next attempt, after %s/%s %s: %s%s; or gulm_tool ack %s", a.Method, a.Device, a.Agent, a.Outcome, orReboot, escape.Operands(n.Name))
}

func attemptToWire(a member.Attempt) *gulmv1.FenceAttempt {
	out := &gulmv1.FenceAttempt{
		Method: a.Method, Device: a.Device, Agent: a.Agent, Outcome: a.Outcome, StartMs: a.Start, DurationMs: a.Duration,
		Output: a.Output, Running: a.Open, Late: a.Late,
	}
	if a.Open {
		out.Outcome, out.DurationMs = "running", max(0, time.Now().UnixMilli()-a.Start)
	}
	return out
}

func attemptFromWire(a *gulmv1.FenceAttempt) member.Attempt {
	return member.Attempt{
		Method: a.GetMethod(), Device: a.GetDevice(), Agent: a.GetAgent(), Outcome: a.GetOutcome(), Output: a.GetOutput(),
		Start: a.GetStartMs(), Duration: a.GetDurationMs(), Late: a.GetLate(),
	}
}

// ReportFence records the end of a fence attempt that another server began as master.
func (e *Edge) ReportFence(ctx context.Context, req *gulmv1.ReportFenceRequest) (*gulmv1.ReportFenceReply, error) {
	if err := e.checkServer(ctx, req.GetServer()); err != nil {
		return nil, err
	}
	id := member.NodeID{Node: req.GetNode(), Incarnation: req.GetIncarnation()}
	return &gulmv1.ReportFenceReply{}, e.cfg.Master.Record(ctx, master.Report{NodeID: id, Attempt: attemptFromWire(req.GetAttempt())})
}

// AttemptToWire converts an attempt for a message.
func AttemptToWire(a member.Attempt) *gulmv1.FenceAttempt { return attemptToWire(a) }

func outletToWire(o *member.Outlet) *gulmv1.FenceOutlet {
	return &gulmv1.FenceOutlet{
		Device: o.Device, Plug: o.Plug, Power: o.Power, StampMs: o.Stamp, Trusted: o.On, Wrong: o.Wrong, Reason: o.Reason,
	}
}

// RehearseFence tests fence devices without fencing.
func (e *Edge) RehearseFence(ctx context.Context, req *gulmv1.RehearseFenceRequest) (*gulmv1.RehearseFenceReply, error) {
	if req.GetNode() != "" {
		if err := e.checkNode(req.GetNode()); err != nil {
			return nil, err
		}
	}
	answers, err := e.cfg.Master.Rehearse(ctx, req.GetNode())
	if err != nil {
		return nil, err
	}
	reply := &gulmv1.RehearseFenceReply{}
	for _, x := range answers {
		reply.Outlets = append(reply.Outlets, &gulmv1.FenceRehearsal{
			Node: x.NodeID.Node, Method: x.Method, Agent: x.Agent, DurationMs: x.Duration.Milliseconds(), Live: x.Live, Alarm: e.rehearsalAlarm(&x),
			Outlet: &gulmv1.FenceOutlet{
				Device: x.Outlet.Device, Plug: x.Outlet.Plug, Power: string(x.Power), StampMs: x.Start.UnixMilli(), Reason: x.Reason,
			},
		})
	}
	return reply, nil
}

// RecordFence records a fence that an operator ran by hand.
func (e *Edge) RecordFence(ctx context.Context, req *gulmv1.RecordFenceRequest) (*gulmv1.RecordFenceReply, error) {
	who, err := operator(ctx, req.GetOperator())
	if err != nil {
		return nil, err
	}

	f := req.GetFence()
	m := member.ManualFence{Operator: who, Stamp: time.Now().UnixMilli(), Fenced: f.GetFenced(), By: f.GetBy()}
	for _, a := range f.GetAttempts() {
		m.Attempts = append(m.Attempts, attemptFromWire(a))
	}
	if err := e.cfg.Master.NoteManual(ctx, req.GetNode(), m); err != nil {
		return nil, err
	}
	return &gulmv1.RecordFenceReply{}, nil
}
